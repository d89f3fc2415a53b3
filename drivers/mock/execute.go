package mock

import (
	"cmp"
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// crashExit is the exit code of a driver process that crashes on request.
const crashExit = 70

// session is one Execute call.
type session struct {
	driver *Driver
	ctx    context.Context
	events chan<- *driverpb.Event

	mu      sync.Mutex
	running map[string]*execution // executions with a goroutine
	wg      sync.WaitGroup
}

// execution is a running execution that takes time or prints.
type execution struct {
	window drivers.Window
	ctx    context.Context // ends when it is stopped; its cause is the signal
	stop   context.CancelCauseFunc
}

// stopSignal is the signal that terminated an execution.
type stopSignal string

func (s stopSignal) Error() string { return "stopped by " + string(s) }

// Execute finishes instant executions immediately, without a goroutine. The others have one each.
func (d *Driver) Execute(ctx context.Context, commands <-chan *driverpb.Command, events chan<- *driverpb.Event) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &session{driver: d, ctx: ctx, events: events, running: map[string]*execution{}}
	defer s.wg.Wait()
	for {
		select {
		case c, ok := <-commands:
			if !ok {
				s.stopAll()
				return nil
			}
			s.handleCommand(c)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *session) handleCommand(c *driverpb.Command) {
	switch body := c.GetBody().(type) {
	case *driverpb.Command_Start:
		s.start(body.Start)
	case *driverpb.Command_Stop:
		signal := cmp.Or(body.Stop.GetSignal(), "SIGKILL")
		s.withExecution(body.Stop.GetExecution(), func(e *execution) { e.stop(stopSignal(signal)) })
	case *driverpb.Command_Flow:
		s.withExecution(body.Flow.GetExecution(), func(e *execution) { e.window.Ack(body.Flow.GetBytes()) })
	}
}

func (s *session) withExecution(id string, f func(*execution)) {
	s.mu.Lock()
	e := s.running[id]
	s.mu.Unlock()
	if e != nil {
		f(e)
	}
}

func (s *session) stopAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.running {
		e.stop(stopSignal("SIGKILL"))
	}
}

func (s *session) start(start *driverpb.Start) {
	c, err := s.driver.config(start)
	if err != nil {
		s.sendExited(&driverpb.Exited{Execution: start.GetExecution(), ExitCode: -1, NotStarted: true, Error: err.Error()})
		return
	}
	duration := c.duration()
	if duration == 0 && len(c.Stdout)+len(c.Stderr) == 0 {
		s.finish(start, c, "", time.Time{})
		return
	}
	e := &execution{}
	e.ctx, e.stop = context.WithCancelCause(s.ctx)
	s.mu.Lock()
	s.running[start.GetExecution()] = e
	s.mu.Unlock()
	s.wg.Go(func() { s.run(start, c, e, duration) })
}

func (s *session) run(start *driverpb.Start, c *config, e *execution, duration time.Duration) {
	startTime := time.Now()
	s.send(&driverpb.Event{Body: &driverpb.Event_Started{Started: &driverpb.Started{Execution: start.GetExecution()}}})
	s.print(e, start.GetExecution(), c.Stdout, false)
	s.print(e, start.GetExecution(), c.Stderr, true)
	timer := time.NewTimer(duration)
	defer timer.Stop()
	signal := ""
	select {
	case <-timer.C:
	case <-e.ctx.Done():
		signal = "SIGKILL"
		if cause, ok := errors.AsType[stopSignal](context.Cause(e.ctx)); ok {
			signal = string(cause)
		}
	}
	e.stop(nil)
	s.mu.Lock()
	delete(s.running, start.GetExecution())
	s.mu.Unlock()
	s.finish(start, c, signal, startTime)
}

func (s *session) print(e *execution, id, data string, stderr bool) {
	for len(data) > 0 {
		n := min(len(data), drivers.MaxLog)
		if e.window.Take(e.ctx, int64(n)) != nil {
			return
		}
		s.send(&driverpb.Event{Body: &driverpb.Event_Log{Log: &driverpb.Log{Execution: id, Stderr: stderr, Data: []byte(data[:n])}}})
		data = data[n:]
	}
}

// finish writes an execution's outputs and reports its end. If startTime is zero, the execution took no time.
func (s *session) finish(start *driverpb.Start, c *config, signal string, startTime time.Time) {
	x := &exitedEvent{exited: driverpb.Exited{Execution: start.GetExecution(), ExitCode: int32(c.ExitCode), Signal: signal}}
	now := time.Now()
	x.exited.StartedUnixMs = now.UnixMilli()
	if !startTime.IsZero() {
		x.exited.StartedUnixMs, x.exited.DurationMs = startTime.UnixMilli(), now.Sub(startTime).Milliseconds()
	}
	switch {
	case signal != "":
		x.exited.ExitCode = -1
	case c.fails(start.GetExecution()):
		if c.Crash {
			os.Exit(crashExit)
		}
		x.exited.ExitCode = failedExit
	case len(c.Outputs) > 0:
		if err := writeOutputs(start, c.Outputs); err != nil {
			x.exited.ExitCode, x.exited.Error = failedExit, err.Error()
		}
	}
	s.send(x.event())
}

func (s *session) sendExited(x *driverpb.Exited) {
	s.send(&driverpb.Event{Body: &driverpb.Event_Exited{Exited: x}})
}

func (s *session) send(ev *driverpb.Event) {
	select {
	case s.events <- ev:
	case <-s.ctx.Done():
	}
}

// exitedEvent holds the three objects of an Exited event in one allocation.
type exitedEvent struct {
	ev     driverpb.Event
	body   driverpb.Event_Exited
	exited driverpb.Exited
}

func (x *exitedEvent) event() *driverpb.Event {
	x.body.Exited = &x.exited
	x.ev.Body = &x.body
	return &x.ev
}
