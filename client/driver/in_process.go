package driver

import (
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/plugin"
)

// host is a task driver with its surroundings. See [plugin.Host], which gives it a process of its own.
type host interface {
	drivers.Driver
	Run(ctx context.Context) error
	Rest()
	Pid() int
}

// inProcess runs a driver in this process. That avoids messages, wake-ups and a process start, but a driver that panics crashes the agent.
type inProcess struct {
	name      string
	newDriver func() drivers.Driver

	mu        sync.Mutex
	current   *instance // nil before the first call and after Rest
	recovered *instance // that of the last Recover
}

// instance is a driver from its first call until Rest.
type instance struct {
	drivers.Driver
	closed chan struct{} // closed by Rest
}

func (w *inProcess) driver() *instance {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.current == nil {
		w.current = &instance{w.newDriver(), make(chan struct{})}
	}
	return w.current
}

func (w *inProcess) Run(ctx context.Context) error {
	<-ctx.Done()
	w.Rest()
	return ctx.Err()
}

// Rest discards the driver. A pending Execute returns as if its process had been killed.
func (w *inProcess) Rest() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.current != nil {
		close(w.current.closed)
		w.current = nil
	}
}

func (w *inProcess) Pid() int { return os.Getpid() }

func (w *inProcess) Fingerprint(ctx context.Context) (*driverpb.FingerprintResponse, error) {
	return w.driver().Fingerprint(ctx)
}

func (w *inProcess) Prepare(ctx context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	return w.driver().Prepare(ctx, req)
}

func (w *inProcess) Release(ctx context.Context, handle string) error {
	return w.driver().Release(ctx, handle)
}

func (w *inProcess) Recover(ctx context.Context, req *driverpb.RecoverRequest) (*driverpb.RecoverResponse, error) {
	d := w.driver()
	w.mu.Lock()
	w.recovered = d
	w.mu.Unlock()
	return d.Recover(ctx, req)
}

// Execute uses the instance that has recovered. If that was discarded meanwhile, it returns immediately. Like a plugin's host, it
// sets the exit codes of signals.
func (w *inProcess) Execute(ctx context.Context, commands <-chan *driverpb.Command, events chan<- *driverpb.Event) error {
	w.mu.Lock()
	d := w.recovered
	w.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	driverEvents := make(chan *driverpb.Event, commandBuffer)
	ended := make(chan error, 1)
	go func() {
		err := d.Execute(ctx, commands, driverEvents)
		close(driverEvents)
		ended <- err
	}()
	for {
		select {
		case ev, ok := <-driverEvents:
			if !ok {
				return <-ended
			}
			if x := ev.GetExited(); x != nil {
				x.ExitCode = drivers.ExitCode(x)
			}
			select {
			case events <- ev:
			case <-ctx.Done():
			case <-d.closed:
			}
		case <-d.closed:
			return fmt.Errorf("driver %q: %w", w.name, plugin.ErrCrashed)
		}
	}
}
