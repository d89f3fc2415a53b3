package client

import (
	"context"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/sheaf-run/agent/client/devices"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor"
	"github.com/sheaf-run/agent/internal/network/tunnel"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// activityInterval is the interval between checks whether to leave.
	activityInterval = 50 * time.Millisecond
	// retiredIdle replaces Idle for a client that takes no further work. Some may be on its way.
	retiredIdle = time.Second
	// evictTimeout is how long tasks that were stopped at the end of the grace period may take to exit, and their checkpoints to be pushed.
	evictTimeout = 2 * time.Minute
	// leaveTimeout limits the last message to the leader. Without it the node is lost a moment later.
	leaveTimeout = 2 * time.Second
	// baseRedial and maxRedial bound the backoff of the connection over which the leader reads logs.
	baseRedial, maxRedial = 30 * time.Millisecond, time.Second
	// leaderAddress stands for the only address that a transient client knows: all its connections end at the leader.
	leaderAddress = "leader"
)

// Transient configures a client that has joined with a token and expects to disappear. When the context of [Client.Run] is done, it
// leaves gracefully: it returns its queue, lets its tasks finish within Grace, and has its node forgotten.
type Transient struct {
	Dialer *tunnel.Dialer
	Node   sheaf.NodeID // as the leader has chosen it
	Pool   string

	Idle  time.Duration // it leaves after so long without work; 0: never
	Until time.Time     // it leaves at this time; zero: never
	Grace time.Duration
	// ServerTimeout is how long it may be without a lease. Then it kills its tasks and fails.
	ServerTimeout time.Duration
	// SharedSignal means that SIGTERM reaches its tasks too, as under Slurm. They then get no grace: whatever their exit code, they were
	// stopped and have not succeeded.
	SharedSignal bool
	// Supervised means that SIGTERM may or may not reach its tasks, as under systemd, where KillMode decides.
	Supervised bool
	// Abort makes it kill its tasks and stop when it is closed. It may be nil.
	Abort <-chan struct{}
	// AbortGrace is how long the tasks may then take to exit after their kill_signal.
	AbortGrace time.Duration

	assigned atomic.Pointer[time.Time] // when work last arrived
	leaving  atomic.Bool               // it has stopped gracefully
	retired  atomic.Bool               // it takes no further work
	executor atomic.Pointer[executor.Executor]
}

// Retire makes the client start no further task, and leave once its results are delivered. It returns when the queue is returned.
func (t *Transient) Retire() {
	t.retired.Store(true)
	if e := t.executor.Load(); e != nil {
		e.Link.ReturnQueue(context.Background()) // it has a timeout
	}
}

// Servers implements Discovery.
func (*Transient) Servers() []string { return []string{leaderAddress} }

// NodeAddress implements Discovery: the leader relays calls to other nodes.
func (*Transient) NodeAddress(sheaf.NodeID) (string, bool) { return "", false }

// describe returns the part of the node's description for which the client is responsible, or nil if t is nil.
func (t *Transient) describe() *sheaf.NodeTransient {
	if t == nil {
		return nil
	}
	d := &sheaf.NodeTransient{Pool: t.Pool}
	if !t.Until.IsZero() {
		end := t.Until.Add(t.Grace).UTC()
		d.Until = &end
	}
	return d
}

// dialServer returns a new connection to a server.
func (c Config) dialServer(address string) (*grpc.ClientConn, error) {
	if c.Transient == nil {
		return c.Dialer.Server(address)
	}
	return wire.DialThrough(leaderAddress, func(ctx context.Context) (net.Conn, error) {
		conn, _, err := c.Transient.Dialer.Dial(ctx, tunnel.Call)
		return conn, err
	})
}

// deviceReader returns the reader of the node's devices.
func (c *Client) deviceReader() *devices.Reader {
	r := devices.New(c.cfg.DeviceDirs, c.cfg.Logger)
	r.Restrict(os.LookupEnv)
	hasContainerd := unix.Access(c.sockets()["containerd"], unix.W_OK) == nil
	if (c.cfg.DiscoverDevices || c.cfg.Transient != nil) && !hasContainerd { // containers would start without their devices
		r.Discover()
	}
	return r
}

// relayedConn makes the leader relay calls to a node.
type relayedConn struct {
	*grpc.ClientConn
	node sheaf.NodeID
}

// NewStream implements grpc.ClientConnInterface.
func (c relayedConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string,
	opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.ClientConn.NewStream(metadata.AppendToOutgoingContext(ctx, wire.RelayToHeader, string(c.node)), desc, method, opts...)
}

// runTransient serves the leader's calls, and returns when the client must stop.
func (c *Client) runTransient(ctx context.Context, interrupted <-chan struct{}, e *executor.Executor) error {
	c.cfg.Transient.executor.Store(e)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.serveLeader(ctx) })
	g.Go(func() error {
		defer stop()
		return c.awaitLeave(ctx, interrupted, e)
	})
	return g.Wait()
}

// serveLeader keeps a connection over which the leader calls this node. It fails if the leader rejects the token.
func (c *Client) serveLeader(ctx context.Context) error {
	server, conns := grpc.NewServer(wire.ServerOptions()...), wire.NewConnListener()
	wire.RegisterNodesServer(server, &c.nodes)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer server.Stop()
	wg.Go(func() { _ = server.Serve(conns) }) // returns after Stop
	for failures := 0; ctx.Err() == nil; failures++ {
		conn, _, err := c.cfg.Transient.Dialer.Dial(ctx, tunnel.Serve)
		if sheaf.ClassOf(err) == sheaf.Denied {
			return err
		}
		if err == nil {
			failures = 0
			watched := wire.Watch(conn)
			conns.Deliver(watched)
			select {
			case <-watched.Closed():
			case <-ctx.Done():
			}
		}
		_ = wait.Sleep(ctx, wait.Backoff(baseRedial, maxRedial, failures)) // the loop checks ctx
	}
	return nil
}

// departure is the state of a transient client on its way out.
type departure struct {
	lastBusy  time.Time     // when it last had work
	signalled bool          // it was told to leave
	grace     time.Duration // how long its tasks may take to finish
	graceEnd  time.Time     // zero until it begins to leave
	evicted   bool          // the tasks were stopped at the end of the grace period
}

// awaitLeave waits for a reason to leave, and then for the node's work to end.
func (c *Client) awaitLeave(ctx context.Context, interrupted <-chan struct{}, e *executor.Executor) error {
	t, started := c.cfg.Transient, time.Now()
	d := departure{lastBusy: started, grace: t.Grace}
	tick := time.NewTicker(activityInterval)
	defer tick.Stop()
	watch := t.watchSignals(c.cfg.Logger)
	defer watch.close()
	for {
		select {
		case <-tick.C:
		case <-watch.continued:
			e.ExpectSignal()
		case <-watch.canaryExited:
			watch.canaryExited = nil
			d.signalled, d.grace = true, 0
			e.Evict()
		case <-interrupted:
			interrupted = nil
			d.signalled = true
			if t.SharedSignal {
				e.Evict()
				d.grace = 0
			} else if t.Supervised { // systemd signals the main process first
				e.ExpectSignal()
			}
		case <-t.Abort:
			stopTasks(ctx, e, t.AbortGrace)
			return nil
		case <-ctx.Done():
			return nil
		}
		a, err := e.Activity(ctx)
		if err != nil {
			return nil //nolint:nilerr // the executor has stopped, and reports why
		}
		if time.Since(started) > t.ServerTimeout && time.Since(a.Lease) > t.ServerTimeout {
			return sheaf.Unavailable.Errorf("no contact with the servers for %v", t.ServerTimeout).
				WithHint("check the network and the servers; -server-timeout sets how long to wait")
		}
		if c.advance(ctx, &d, a, e) {
			t.leaving.Store(true)
			return nil
		}
	}
}

// advance takes the next step of a departure, if one is due, and reports whether the client may stop.
func (c *Client) advance(ctx context.Context, d *departure, a execution.Activity, e *executor.Executor) bool {
	t, now := c.cfg.Transient, time.Now()
	assigned := t.assigned.Load()
	if a.Unfinished || a.Waiting || a.Lease.IsZero() { // before its first lease it cannot get work, so it is not idle
		d.lastBusy = now
	} else if assigned != nil && assigned.After(d.lastBusy) {
		d.lastBusy = *assigned
	}
	switch {
	case d.graceEnd.IsZero():
		if reason := t.leaveReason(d.signalled, d.lastBusy, now); reason != "" {
			c.cfg.Logger.Info("leaving", "reason", reason, "grace", d.grace)
			d.graceEnd = now.Add(d.grace)
			e.Link.ReturnQueue(ctx)
		}
	case !a.Unfinished:
		return true
	case d.evicted:
		return evictionFailed(a, d.graceEnd, now)
	case d.grace == 0 || now.After(d.graceEnd):
		c.cfg.Logger.Info("stopping the tasks that have not finished within the grace period")
		d.evicted = true
		e.Evict()
	}
	return false
}

// stopTasks stops the running tasks gracefully, and waits for at most grace until they have exited.
func stopTasks(ctx context.Context, e *executor.Executor, grace time.Duration) {
	if grace == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	e.Link.ReturnQueue(ctx)
	e.Evict()
	for {
		a, err := e.Activity(ctx)
		if err != nil || !a.Running {
			return
		}
		if wait.Sleep(ctx, activityInterval) != nil {
			return
		}
	}
}

// leaveReason returns why the client leaves, or "" if it stays. busy is when it last had work.
func (t *Transient) leaveReason(signalled bool, busy, now time.Time) string {
	switch {
	case signalled:
		return "signal"
	case !t.Until.IsZero() && !now.Before(t.Until):
		return "time is up"
	case t.Idle > 0 && now.Sub(busy) >= t.Idle:
		return "idle"
	case t.retired.Load() && now.Sub(busy) >= retiredIdle:
		return "retired"
	}
	return ""
}

// evictionFailed reports whether waiting longer for stopped tasks and their pushes is pointless.
func evictionFailed(a execution.Activity, graceEnd, now time.Time) bool {
	return now.After(a.Lease) || now.Sub(graceEnd) > evictTimeout
}

// leave tells the leader to forget the node, if it has stopped gracefully. The session must have ended, or it would register again.
func (c *Client) leave(ctx context.Context) {
	t := c.cfg.Transient
	if t == nil || !t.leaving.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	conn, _, err := t.Dialer.Dial(ctx, tunnel.Leave)
	if err != nil {
		c.cfg.Logger.Warn("cannot notify the servers: they will consider this node lost", "error", err)
		return
	}
	_ = conn.Close()
}
