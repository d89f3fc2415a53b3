// Example is a task driver in a program of its own, as a starting point for other drivers. It prints a message, waits,
// and ends with an exit code. It imports only packages that are open to all programs: the contract (drivers,
// drivers/driverpb), its server (drivers/plugin) and the domain (sheaf).
//
//	task "hello" {
//	  driver = "example"
//	  config {
//	    say   = "partition ${partition.index}"
//	    sleep = "100ms"
//	  }
//	}
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/plugin"
	"github.com/sheaf-run/agent/sheaf"
)

// name is the driver's name in jobs, and the program's name in the plugin directory.
const name = "example"

func main() {
	options, err := plugin.Options()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	plugin.Serve(name, &driver{greeting: options["greeting"]})
}

// config is a task's config block.
type config struct {
	Say   string         `json:"say"`   // to stdout
	Warn  string         `json:"warn"`  // to stderr
	Sleep sheaf.Duration `json:"sleep"` // time that the task takes
	Exit  int32          `json:"exit"`  // its exit code
}

func parse(text []byte) (config, error) {
	var c config
	if err := drivers.DecodeConfig(name, text, &c); err != nil {
		return c, err
	}
	if c.Exit < 0 || c.Exit > 255 {
		return c, sheaf.Invalid.Errorf("exit is %d", c.Exit).WithField("config.exit").WithLimit("0 to 255")
	}
	if c.Sleep < 0 {
		return c, sheaf.Invalid.New("sleep is negative").WithField("config.sleep").WithHint(`write it as in "100ms"`)
	}
	return c, nil
}

// driver implements drivers.Driver.
type driver struct {
	greeting string // from the node's configuration; printed before the task's own text
}

var _ drivers.Driver = (*driver)(nil)

// Fingerprint reports that the driver works here, and its attributes.
func (d *driver) Fingerprint(context.Context) (*driverpb.FingerprintResponse, error) {
	return &driverpb.FingerprintResponse{Name: name, Healthy: true, Attributes: map[string]string{"driver." + name + ".signals": "none"}},
		nil
}

// Prepare is called once for a run, so that errors are found before anything runs.
func (d *driver) Prepare(_ context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	if _, err := parse(req.GetConfigJson()); err != nil {
		return nil, err
	}
	return &driverpb.PrepareResponse{Handle: name}, nil
}

// Release has nothing to release.
func (d *driver) Release(context.Context, string) error { return nil }

// Recover finds nothing: the executions end with the driver's process.
func (d *driver) Recover(context.Context, *driverpb.RecoverRequest) (*driverpb.RecoverResponse, error) {
	return &driverpb.RecoverResponse{}, nil
}

// errStopped is the cause of an execution's end after a Stop.
var errStopped = errors.New("stopped")

// execution is a running execution.
type execution struct {
	stop   context.CancelCauseFunc
	window drivers.Window // limits the log bytes that the client has not acknowledged
}

// Execute runs executions until commands is closed or ctx is done, each in a goroutine.
func (d *driver) Execute(ctx context.Context, commands <-chan *driverpb.Command, events chan<- *driverpb.Event) error {
	running := map[string]*execution{}
	finished := make(chan string)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer func() { // stop the running executions, which report their exits
		for _, e := range running {
			e.stop(errStopped)
		}
		for range running {
			<-finished
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case id := <-finished:
			delete(running, id)
		case c, ok := <-commands:
			switch {
			case !ok:
				return nil
			case c.GetStart() != nil:
				start := c.GetStart()
				e := &execution{}
				var execCtx context.Context
				execCtx, e.stop = context.WithCancelCause(ctx)
				running[start.GetExecution()] = e
				wg.Go(func() {
					exited := d.run(execCtx, start, e, events)
					e.stop(nil)
					send(ctx, events, &driverpb.Event{Body: &driverpb.Event_Exited{Exited: exited}})
					finished <- start.GetExecution()
				})
			case c.GetStop() != nil:
				if e := running[c.GetStop().GetExecution()]; e != nil {
					e.stop(errStopped)
				}
			case c.GetFlow() != nil:
				if e := running[c.GetFlow().GetExecution()]; e != nil {
					e.window.Ack(c.GetFlow().GetBytes())
				}
			}
		}
	}
}

// send drops the event once ctx is done: the event stream is closed then.
func send(ctx context.Context, events chan<- *driverpb.Event, ev *driverpb.Event) {
	select {
	case events <- ev:
	case <-ctx.Done():
	}
}

// run runs one execution. Its Exited is the last event of the execution.
func (d *driver) run(ctx context.Context, start *driverpb.Start, e *execution, events chan<- *driverpb.Event) *driverpb.Exited {
	startTime := time.Now()
	exited := &driverpb.Exited{Execution: start.GetExecution(), StartedUnixMs: startTime.UnixMilli()}
	c, err := parse(start.GetConfigJson()) // references in it are already expanded
	if err != nil {
		exited.ExitCode, exited.NotStarted, exited.Error = -1, true, err.Error()
		return exited
	}
	send(ctx, events, &driverpb.Event{Body: &driverpb.Event_Started{Started: &driverpb.Started{Execution: start.GetExecution()}}})
	message := c.Say
	if d.greeting != "" {
		message = d.greeting + " " + message
	}
	for _, out := range []struct {
		text   string
		stderr bool
	}{{message, false}, {c.Warn, true}} {
		for text := out.text; len(text) > 0; {
			n := min(len(text), drivers.MaxLog)
			if e.window.Take(ctx, int64(n)) != nil {
				break
			}
			send(ctx, events,
				&driverpb.Event{Body: &driverpb.Event_Log{Log: &driverpb.Log{Execution: start.GetExecution(), Stderr: out.stderr,
					Data: []byte(text[:n])}}})
			text = text[n:]
		}
	}
	select {
	case <-time.After(time.Duration(c.Sleep)):
		exited.ExitCode = c.Exit
	case <-ctx.Done():
		exited.ExitCode, exited.Signal = -1, "SIGKILL"
	}
	exited.DurationMs = time.Since(startTime).Milliseconds()
	return exited
}
