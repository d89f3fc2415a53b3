package exec

import (
	"context"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/proctree"
	"github.com/sheaf-run/agent/drivers/trace"
)

// maxIdleSlots bounds the threads and cgroups that are kept for the next executions. At no moment are more
// slots between two executions.
const maxIdleSlots = 64

// session is one Execute call.
type session struct {
	driver *Driver
	ctx    context.Context // after its end events are dropped
	events chan<- *driverpb.Event

	mu        sync.Mutex
	running   map[string]*execution
	idle      []*slot
	slotCount int // slots so far
	closed    bool
	slots     sync.WaitGroup
	orphans   *orphanReaper // nil before the first slot without a cgroup
	guard     *guard        // nil without Driver.Guard
	tracer    trace.Tracer
	callerDir string // the working directory of a local agent's caller
}

// execution is a started execution without an Exited yet.
type execution struct {
	start  *driverpb.Start
	window drivers.Window

	tracing *tracing                      // of its slot; set before pid
	probe   atomic.Pointer[drivers.Probe] // nil until the program has started

	mu         sync.Mutex
	foreground bool           // the program is in this process's group, and has none of its own
	command    *Command       // the program, if it is a Runtime's
	pid        int            // 0 before the fork and after the wait: only a living child gets signals
	signal     syscall.Signal // requested by Stop; 0 is none yet
	killTimer  *time.Timer    // fires after Stop's grace
}

// Execute passes each execution to a slot.
func (d *Driver) Execute(ctx context.Context, commands <-chan *driverpb.Command, events chan<- *driverpb.Event) error {
	s := &session{driver: d, ctx: ctx, events: events, running: map[string]*execution{}}
	s.tracer.Binary = d.Guard
	if d.shell() != nil {
		s.callerDir, _ = os.Getwd() // if it was deleted, tasks that need it fail
	}
	if d.Guard != "" {
		var err error
		if s.guard, err = startGuard([]string{d.Guard, "plugin", GuardName}); err != nil {
			slog.Warn("tasks may outlive a killed agent", "error", err)
		}
	}
	defer s.shutdown()
	for {
		select {
		case c, ok := <-commands:
			if !ok {
				return nil
			}
			switch body := c.GetBody().(type) {
			case *driverpb.Command_Start:
				s.start(body.Start)
			case *driverpb.Command_Stop:
				s.stop(body.Stop)
			case *driverpb.Command_Cut:
				s.cut(body.Cut)
			case *driverpb.Command_Measure:
				s.slots.Go(func() { s.send(drivers.Samples(body.Measure, s.findProbe)) })
			case *driverpb.Command_Flow:
				if e := s.find(body.Flow.GetExecution()); e != nil {
					e.window.Ack(body.Flow.GetBytes())
				}
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// shutdown kills the running programs and waits until every slot has reported and ended.
func (s *session) shutdown() {
	s.mu.Lock()
	s.closed = true
	for _, e := range s.running {
		e.sendSignal(syscall.SIGKILL)
	}
	for _, slot := range s.idle {
		close(slot.next)
	}
	s.idle = nil
	s.mu.Unlock()
	s.slots.Wait()
	if r := s.driver.Runtime; r != nil {
		r.Shutdown()
	}
	if s.orphans != nil {
		s.orphans.close()
	}
	s.tracer.Close()
	s.guard.close()
	s.driver.views.drop()
	s.driver.cleanup()
}

// orphanReaper returns the killer of leftover processes for machines without cgroups.
func (s *session) orphanReaper() *orphanReaper {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.orphans == nil {
		var err error
		if s.orphans, err = newOrphanReaper(); err != nil {
			slog.Warn("processes that leave their group may outlive their execution", "error", err)
		}
	}
	return s.orphans
}

func (s *session) find(id string) *execution {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running[id]
}

func (s *session) start(start *driverpb.Start) {
	e := &execution{start: start}
	s.mu.Lock()
	s.running[start.GetExecution()] = e
	s.mu.Unlock()
	s.dispatch(e)
}

// dispatch gives an execution to an idle slot, or to a new one.
func (s *session) dispatch(e *execution) {
	s.mu.Lock()
	traced := e.start.GetTracing() != nil
	for i, slot := range slices.Backward(s.idle) {
		if slot.tracing.isOrphaned() {
			s.idle = slices.Delete(s.idle, i, i+1)
			close(slot.next)
		} else if (slot.tracing != nil) == traced {
			s.idle = slices.Delete(s.idle, i, i+1)
			s.mu.Unlock()
			slot.next <- e
			return
		}
	}
	s.slotCount++
	slot := newSlot(s, s.slotCount)
	if traced {
		slot.tracing = s.newTracing()
	}
	s.mu.Unlock()
	slot.next <- e
	s.slots.Go(slot.run)
}

// oversubscribed reports whether executions would hold more than half of Go's processors.
func (s *session) oversubscribed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return 2*len(s.running) > runtime.GOMAXPROCS(0)
}

// remove removes a finished execution.
func (s *session) remove(e *execution) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, e.start.GetExecution())
}

// putIdle keeps a slot for the next execution; false means that the slot must end.
func (s *session) putIdle(slot *slot) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.idle) >= maxIdleSlots {
		return false
	}
	s.idle = append(s.idle, slot)
	return true
}

func (s *session) stop(stop *driverpb.Stop) {
	e := s.find(stop.GetExecution())
	if e == nil {
		return
	}
	signal := unix.SignalNum(stop.GetSignal())
	if signal == 0 {
		signal = syscall.SIGTERM
	}
	e.sendSignal(signal)
	if signal == syscall.SIGKILL {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.killTimer == nil {
		e.killTimer = time.AfterFunc(time.Duration(stop.GetGraceMs())*time.Millisecond, func() { e.sendSignal(syscall.SIGKILL) })
	}
}

// sendSignal signals the program and its process group, now or as soon as it has started: a shell that exits alone
// would leave its children running.
func (e *execution) sendSignal(signal syscall.Signal) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.signal != syscall.SIGKILL {
		e.signal = signal
	}
	if e.pid > 0 || e.command != nil {
		e.kill(signal) // it has not been reaped, so the pid is still its own
	}
	if signal == syscall.SIGKILL {
		e.window.Open()
	}
}

// setChild makes the child known to Stop, which may have come before it.
func (e *execution) setChild(c *child) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.pid, e.foreground, e.command = c.pid, c.foreground, c.command
	if e.signal != 0 {
		e.kill(e.signal)
	}
}

// killChild kills the child alone, unless it has been reaped.
func (e *execution) killChild() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.pid > 0 {
		_ = syscall.Kill(e.pid, syscall.SIGKILL)
	}
}

// kill sends a signal to the running program's group, or to its descendants if it has no group of its own.
func (e *execution) kill(signal syscall.Signal) {
	if e.command != nil && e.command.Signal != nil {
		e.command.Signal(signal)
		return
	}
	// A runtime would pass the signal on, and the task would get it twice.
	spareRuntime := e.command != nil && e.command.Dir == "" && signal != syscall.SIGKILL
	if !e.foreground && !spareRuntime {
		_ = syscall.Kill(-e.pid, signal)
		return
	}
	tree := proctree.List(e.pid)
	if spareRuntime && len(tree) > 1 {
		tree = tree[1:]
	}
	for _, pid := range tree {
		_ = syscall.Kill(pid, signal)
	}
}

// wait reaps the child, which has ended.
func (e *execution) wait(pid int) (status syscall.WaitStatus, usage syscall.Rusage, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.pid, e.command = 0, nil
	if e.killTimer != nil {
		e.killTimer.Stop()
	}
	for pid != 0 {
		if _, err = syscall.Wait4(pid, &status, 0, &usage); err != syscall.EINTR {
			break
		}
	}
	return status, usage, err
}

// send sends an event, or drops it if the event stream is closed.
func (s *session) send(ev *driverpb.Event) {
	select {
	case s.events <- ev:
	case <-s.ctx.Done():
	}
}
