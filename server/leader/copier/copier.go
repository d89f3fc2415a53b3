package copier

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// restFactor limits planning to a quarter of a core.
	restFactor = 3
	// checkTimeout bounds a node's confirmation of one list of outputs, which it has to read.
	checkTimeout = time.Hour
	// maxWait is how long one request waits for copies. Its caller then repeats it.
	maxWait = 10 * time.Second
)

// Hub is the part of the clients' sessions that a Copier uses.
type Hub interface {
	Fetch(node, from *sheaf.Node, f *wire.Fetch) bool
	Shed(node sheaf.NodeID, m *wire.Shed)
	AnnounceRelief(node sheaf.NodeID)
}

// Config has what a Copier needs of its term.
type Config struct {
	Hub       Hub
	Condition func(*state.Node) (isUsable bool, problem string) // see [Cluster]
	Needed    func(*state.Snapshot) func(*state.Run) bool
	Node      func(sheaf.NodeID) (wire.NodesClient, error)
	Barrier   func(context.Context) error
	Grace     time.Duration // see [NewCore]
	OnMissing func(sheaf.NodeID, *wire.Lacking)
	OnPlanned func()
	OnCopied  func(purpose string, bytes uint64)
}

// Copier runs the [Core] of a term. Its methods may be called concurrently, and those that report events do not block.
type Copier struct {
	control.Loop
	config Config
	heard  sync.Map // cluster time by node
	isIdle atomic.Bool

	queueMu sync.Mutex
	queue   []func()

	mu      sync.Mutex // guards the next two
	core    *Core
	planned chan struct{} // closed after the next plan
}

// New returns the copier of a term.
func New(env control.Env, config Config) *Copier {
	c := &Copier{Loop: control.NewLoop(env), config: config, planned: make(chan struct{})}
	c.core = NewCore(cluster{c}, config.Grace.Milliseconds(), rand.Uint64()>>1)
	c.core.OnCopied = config.OnCopied
	return c
}

// cluster implements [Cluster].
type cluster struct{ *Copier }

func (c cluster) Condition(n *state.Node) (bool, string) { return c.config.Condition(n) }

func (c cluster) NeededRuns(snap *state.Snapshot) func(*state.Run) bool { return c.config.Needed(snap) }

func (c cluster) HeardMs(node sheaf.NodeID) int64 {
	stored, _ := c.heard.Load(node)
	ms, _ := stored.(int64)
	return ms
}

// post has the loop call event before its next plan.
func (c *Copier) post(event func()) {
	c.queueMu.Lock()
	c.queue = append(c.queue, event)
	c.queueMu.Unlock()
	c.Wake()
}

// RunChanged is [Core.RunChanged].
func (c *Copier) RunChanged(id sheaf.RunID) {
	if !c.isIdle.Load() {
		c.post(func() { c.core.RunChanged(id) })
	}
}

// NodesChanged is [Core.NodesChanged].
func (c *Copier) NodesChanged() {
	c.isIdle.Store(false)
	c.post(c.core.NodesChanged)
}

// Heard records a heartbeat of a node.
func (c *Copier) Heard(node sheaf.NodeID) { c.heard.Store(node, c.Clock.NowMs()) }

// Disconnected is [Core.Disconnected].
func (c *Copier) Disconnected(node sheaf.NodeID) {
	c.heard.Delete(node)
	c.post(func() { c.core.Disconnected(node) })
}

// Fetched is [Core.Fetched].
func (c *Copier) Fetched(node sheaf.NodeID, reply *wire.Fetched) {
	if reply.Error != "" && reply.Refusal == "" {
		c.Logger.Warn("cannot copy outputs", "to", node, "run", reply.Kept.GetRun(), "error", sheaf.Shorten(reply.Error, 1000))
	}
	c.post(func() { c.core.Fetched(c.Snapshot(), node, reply, c.Clock.NowMs()) })
}

// DiskPressure is [Core.DiskPressure].
func (c *Copier) DiskPressure(node sheaf.NodeID, report *wire.Crowded) {
	c.post(func() { c.core.DiskPressure(node, report, c.Clock.NowMs()) })
}

// Read calls a function that queries the core, with the newest state and the cluster time.
func (c *Copier) Read(query func(core *Core, snap *state.Snapshot, nowMs int64)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	query(c.core, c.Snapshot(), c.Clock.NowMs())
}

// Run copies until ctx is done.
func (c *Copier) Run(ctx context.Context) error {
	var steps sync.WaitGroup
	defer steps.Wait()
	return c.Reconcile(ctx, "cannot copy outputs", func(ctx context.Context) (time.Duration, error) {
		began := time.Now()
		plan := c.plan()
		for _, s := range plan.Steps {
			steps.Go(func() { c.carryOut(ctx, s) })
		}
		c.config.OnPlanned()
		if rest := restFactor * time.Since(began); rest > time.Millisecond {
			_ = wait.Sleep(ctx, rest) // the loop checks ctx
		}
		if plan.NextMs == 0 {
			return 0, nil
		}
		return max(c.Clock.Until(plan.NextMs), time.Millisecond), nil
	})
}

// plan handles the events, and sends the orders that follow from them.
func (c *Copier) plan() Plan {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queueMu.Lock()
	events := c.queue
	c.queue = nil
	c.queueMu.Unlock()
	for _, event := range events {
		event()
	}
	plan := c.core.Plan(c.Snapshot(), c.Clock.NowMs())
	for _, o := range plan.Orders {
		if !c.config.Hub.Fetch(&o.To.Node, &o.From.Node, o.Fetch) {
			c.Disconnected(o.To.ID)
		}
	}
	for _, node := range plan.Relieved {
		c.config.Hub.AnnounceRelief(node)
	}
	c.isIdle.Store(c.core.IsIdle())
	close(c.planned)
	c.planned = make(chan struct{})
	return plan
}

func (c *Copier) carryOut(ctx context.Context, s *Step) {
	err := c.confirm(ctx, s)
	if err == nil && s.Command != nil {
		_, err = c.Propose(ctx, s.Command)
	}
	if err == nil && s.shed != nil {
		err = c.config.Barrier(ctx)
	}
	if control.IgnoreStale(err) != nil && ctx.Err() == nil { // a stale step is planned again from the new state
		c.Logger.Warn("cannot change the holders of outputs", "run", s.Run, "error", err)
		_ = wait.Sleep(ctx, control.RetryDelay) // the loop checks ctx
	}
	c.post(func() {
		if node, shed := c.core.Finished(c.Snapshot(), s, err == nil, c.Clock.NowMs()); shed != nil {
			c.config.Hub.Shed(node, shed)
		}
	})
}

// confirm returns an error unless the nodes have all that a step relies on.
func (c *Copier) confirm(ctx context.Context, s *Step) error {
	for node, list := range s.Checks {
		conn, err := c.config.Node(node)
		if err != nil {
			return err
		}
		for _, expected := range list {
			ctx, cancel := context.WithTimeout(ctx, checkTimeout)
			missing, err := conn.Check(ctx, expected)
			if cancel(); err != nil {
				return err
			}
			if len(missing.GetOutputs().GetFirst()) > 0 || missing.GetMergeAttempt() > 0 {
				c.config.OnMissing(node, missing)
				return sheaf.Conflict.Errorf("node %s lacks some of them", node)
			}
		}
	}
	return nil
}

// await calls isDone after each plan until it returns true, for at most maxWait, and returns its last result.
func (c *Copier) await(ctx context.Context, isDone func(snap *state.Snapshot) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	for isFirst := true; ctx.Err() == nil; isFirst = false {
		c.mu.Lock()
		done, planned := isDone(c.Snapshot()), c.planned
		c.mu.Unlock()
		if done {
			return true
		}
		if isFirst {
			c.Wake()
		}
		_ = control.Await(ctx, control.RetryDelay, planned, nil) // the loop checks ctx
	}
	return false
}

// AwaitSeal is like [Core.Seal], and waits for some seconds before it returns nil.
func (c *Copier) AwaitSeal(ctx context.Context, req *wire.SealResultRequest) (command *fsm.SealResult) {
	c.await(ctx, func(snap *state.Snapshot) bool {
		command = c.core.Seal(snap, req)
		return command != nil
	})
	return command
}

// AwaitUploads waits for some seconds until uploads have their copies, or all that they can get, and reports whether they do.
func (c *Copier) AwaitUploads(ctx context.Context, urls []string) bool {
	var packs []sheaf.RunID
	c.Read(func(core *Core, snap *state.Snapshot, nowMs int64) {
		for _, url := range urls {
			for u, i := snap.Upload(url), 0; u != nil && i < u.Len(); i++ {
				if r, _ := snap.Pack(u.Namespace(), u.Pack(i)); r != nil && !core.IsSettled(snap, r, nowMs) {
					packs = append(packs, r.ID)
					core.Await(r.ID, 1)
				}
			}
		}
	})
	defer c.post(func() {
		for _, id := range packs {
			c.core.Await(id, -1)
		}
	})
	left := packs
	return c.await(ctx, func(snap *state.Snapshot) bool {
		for ; len(left) > 0; left = left[1:] {
			if r := snap.Run(left[0]); r != nil && !c.core.IsSettled(snap, r, c.Clock.NowMs()) {
				return false
			}
		}
		return true
	})
}
