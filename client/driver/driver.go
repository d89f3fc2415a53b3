// Package driver manages one task driver's process for the client. It starts the process when the first run needs it, restarts
// and recovers it after a crash, and stops it when it is idle. Commands are queued without blocking and sent in order. The events
// of all drivers arrive on one channel. Every event of a stream is in that channel before the end of the stream is reported.
//
// The driver exec may also run in this process; see inProcess.
package driver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/plugin"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// recoverTimeout bounds the recovery of an earlier process's executions: a container runtime may have
	// hundreds to inspect and kill.
	recoverTimeout = 2 * time.Minute
	// fingerprintTimeout bounds the start of the driver's process and its fingerprint of the node.
	fingerprintTimeout = 90 * time.Second
	// commandBuffer is how many commands the stream may lag behind before the queue grows. Capacity bounds
	// the queue.
	commandBuffer = 256
)

// StreamEnd reports the end of a driver's stream. Err is nil after an orderly close.
type StreamEnd struct {
	Driver *Driver
	Err    error
}

// Driver is one task driver. Recover and Rest are called by one goroutine at a
// time, the others concurrently.
type Driver struct {
	Name string

	host        host
	stateDir    string
	log         *slog.Logger
	events      chan<- *driverpb.Event
	onStreamEnd func(StreamEnd)

	started chan struct{}   // closed when Run begins
	runCtx  context.Context // the context of Run; set before started is closed

	mu     sync.Mutex
	queue  []*driverpb.Command
	wake   chan struct{} // of size 1
	stream *stream       // nil while closed
}

// stream is one Execute call.
type stream struct {
	close chan struct{} // closed to end the stream gracefully
	done  chan struct{} // closed when Execute has returned
}

// Config configures a Driver.
type Config struct {
	Plugin      plugin.Config
	InProcess   func() drivers.Driver // creates the driver if it runs in this process; nil gives it its own process
	StateDir    string                // directory for the driver's own files
	Events      chan<- *driverpb.Event
	OnStreamEnd func(StreamEnd) // called once for each successful Recover, when its stream is over
	Logger      *slog.Logger
}

// New returns a driver without starting its process.
func New(c Config) *Driver {
	var h host
	if c.InProcess != nil {
		h = &inProcess{name: c.Plugin.Name, newDriver: c.InProcess}
	} else {
		h = plugin.NewHost(c.Plugin)
	}
	return &Driver{
		Name: c.Plugin.Name, host: h, stateDir: c.StateDir, log: c.Logger,
		events: c.Events, onStreamEnd: c.OnStreamEnd, started: make(chan struct{}), wake: make(chan struct{}, 1),
	}
}

// Run allows the process to start until ctx is done. Then the driver kills the executions that cannot be recovered, and its
// process stops. The other executions keep running without it.
func (d *Driver) Run(ctx context.Context) error {
	d.runCtx = ctx
	close(d.started)
	hostCtx, stopHost := context.WithCancel(context.WithoutCancel(ctx))
	defer stopHost()
	hostErr := make(chan error, 1)
	go func() { hostErr <- d.host.Run(hostCtx) }()
	<-ctx.Done()
	d.mu.Lock()
	s := d.stream
	d.mu.Unlock()
	if s != nil {
		<-s.done
	}
	stopHost()
	if err := <-hostErr; !errors.Is(err, context.Canceled) {
		return fmt.Errorf("end driver %q: %w", d.Name, err)
	}
	return nil
}

// Fingerprint checks whether the driver works here. A driver that does not respond is unhealthy, with the error as the reason.
func (d *Driver) Fingerprint(ctx context.Context) sheaf.NodeDriver {
	ctx, cancel := context.WithTimeout(ctx, fingerprintTimeout)
	defer cancel()
	fp, err := d.host.Fingerprint(ctx)
	if err != nil {
		return sheaf.NodeDriver{Name: d.Name, Reason: err.Error()}
	}
	return sheaf.NodeDriver{Name: d.Name, Healthy: fp.GetHealthy(), Reason: fp.GetReason(), Attributes: fp.GetAttributes()}
}

// Recover re-attaches to the known executions that still run, has the driver kill all other executions of this
// client, and opens the stream. It returns the IDs of the running executions. After an error the driver is
// closed and reports no running executions.
func (d *Driver) Recover(ctx context.Context, known []*driverpb.Known) ([]string, error) {
	rctx, cancel := context.WithTimeout(ctx, recoverTimeout)
	defer cancel()
	resp, err := d.host.Recover(rctx, &driverpb.RecoverRequest{Known: known, StateDir: d.stateDir})
	if err != nil {
		return nil, fmt.Errorf("recover executions of driver %q: %w", d.Name, err)
	}
	d.open()
	return resp.GetRunning(), nil
}

// open begins an Execute that lasts until Run's context is done, Rest is called, or the process dies.
func (d *Driver) open() {
	<-d.started
	s := &stream{close: make(chan struct{}), done: make(chan struct{})}
	d.mu.Lock()
	d.queue, d.stream = nil, s
	d.mu.Unlock()
	commands := make(chan *driverpb.Command, commandBuffer)
	pumped := make(chan struct{})
	go func() {
		defer close(pumped)
		d.pump(s, commands)
	}()
	go func() {
		err := d.host.Execute(d.runCtx, commands, d.events)
		d.mu.Lock()
		d.queue, d.stream = nil, nil
		d.mu.Unlock()
		close(s.done)
		<-pumped
		d.onStreamEnd(StreamEnd{Driver: d, Err: err})
	}()
}

// pump moves queued commands to the stream until it is over.
func (d *Driver) pump(s *stream, commands chan<- *driverpb.Command) {
	var batch []*driverpb.Command
	for {
		d.mu.Lock()
		batch, d.queue = d.queue, batch[:0]
		d.mu.Unlock()
		for i, c := range batch {
			batch[i] = nil
			select {
			case commands <- c:
			case <-s.done:
				return
			}
		}
		if len(batch) > 0 {
			continue
		}
		select {
		case <-d.wake:
		case <-s.close:
			close(commands)
			return
		case <-s.done:
			return
		}
	}
}

// Send queues commands. It never blocks. While the driver is closed it drops them, and their executions are
// reported lost.
func (d *Driver) Send(cs ...*driverpb.Command) {
	d.mu.Lock()
	if d.stream != nil {
		d.queue = append(d.queue, cs...)
	}
	d.mu.Unlock()
	wait.Notify(d.wake)
}

// Prepare makes a run's task ready; see drivers.Driver.
func (d *Driver) Prepare(ctx context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	req.StateDir = d.stateDir
	return d.host.Prepare(ctx, req)
}

// Release releases a handle.
func (d *Driver) Release(ctx context.Context, handle string) error {
	return d.host.Release(ctx, handle)
}

// Rest closes the stream gracefully and stops the idle process. No execution may be running.
func (d *Driver) Rest() {
	d.mu.Lock()
	s := d.stream
	d.mu.Unlock()
	if s != nil {
		close(s.close)
		<-s.done
	}
	d.host.Rest()
}

// Kill kills an unresponsive process, which is handled like a crash.
func (d *Driver) Kill() {
	d.log.Warn("killing unresponsive driver", "driver", d.Name, "pid", d.host.Pid())
	d.host.Rest()
}

// Crashed reports whether err means that a driver's process died, and not that the driver rejected a request.
func Crashed(err error) bool {
	return errors.Is(err, plugin.ErrCrashed) || errors.Is(err, plugin.ErrStart) || errors.Is(err, plugin.ErrClosed)
}
