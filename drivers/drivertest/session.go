package drivertest

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// waitTimeout is how long a test waits for a driver's response before it fails: far longer than any response takes,
// even on a busy machine.
const waitTimeout = 60 * time.Second

// Result is the result of an execution.
type Result struct {
	Started *driverpb.Started // nil if the driver sent none
	Stdout  []byte
	Stderr  []byte
	Exited  *driverpb.Exited
}

// Session drives one Execute stream. It starts executions, acknowledges their logs, and checks the order of
// their events: at most one Started, first, and one Exited, last.
type Session struct {
	commands chan *driverpb.Command
	samples  chan *driverpb.Samples // the reply to the only request under way
	cancel   context.CancelFunc
	returned chan struct{} // closed when Execute has returned
	drained  chan struct{} // closed when the last event after that was seen
	err      error         // of Execute; read after returned

	sending sync.RWMutex // read-locked by senders, write-locked to close commands
	closed  bool         // guarded by sending

	mu   sync.Mutex
	t    testing.TB // reports failures
	runs map[string]*executionState
}

type executionState struct {
	Result
	withholdAcks bool          // do not acknowledge logs
	bytes        int64         // log bytes seen
	change       chan struct{} // closed and replaced at every event
	done         chan struct{}
	unacked      int64
}

// Open begins an Execute stream of d. It exits with the test at the latest. Executions that Recover
// re-attached to are adopted: their events may come before Open returns.
func Open(t testing.TB, d drivers.Driver, adopted ...string) *Session {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	s := &Session{t: t, commands: make(chan *driverpb.Command), cancel: cancel, returned: make(chan struct{}), drained: make(chan struct{}),
		runs: map[string]*executionState{}, samples: make(chan *driverpb.Samples, 1)}
	for _, id := range adopted {
		s.runs[id] = &executionState{change: make(chan struct{}), done: make(chan struct{})}
	}
	events := make(chan *driverpb.Event, 64)
	go func() {
		defer close(s.returned)
		s.err = d.Execute(ctx, s.commands, events)
		close(events)
	}()
	acks := make(chan *driverpb.Command, 64)
	var pumps sync.WaitGroup
	pumps.Go(func() {
		defer close(acks)
		defer close(s.drained)
		for ev := range events {
			if ack := s.recordEvent(ev); ack != nil {
				acks <- ack
			}
		}
	})
	pumps.Go(func() {
		for ack := range acks {
			s.send(ack)
		}
	})
	t.Cleanup(func() {
		cancel()
		pumps.Wait()
		<-s.returned
	})
	return s
}

// On reports failures from now on to t, a subtest.
func (s *Session) On(t testing.TB) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.t = t
}

func (s *Session) tb() testing.TB {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.t
}

// send sends a command to the driver. It drops the command if Execute has returned.
func (s *Session) send(c *driverpb.Command) {
	s.sending.RLock()
	defer s.sending.RUnlock()
	if s.closed {
		return
	}
	select {
	case s.commands <- c:
	case <-s.returned:
	}
}

// Start begins an execution.
func (s *Session) Start(start *driverpb.Start) {
	s.start(start, false)
}

func (s *Session) start(start *driverpb.Start, withholdAcks bool) {
	s.mu.Lock()
	if s.runs[start.GetExecution()] != nil {
		s.mu.Unlock()
		panic("drivertest: execution started twice: " + start.GetExecution())
	}
	s.runs[start.GetExecution()] = &executionState{withholdAcks: withholdAcks, change: make(chan struct{}), done: make(chan struct{})}
	s.mu.Unlock()
	s.send(&driverpb.Command{Body: &driverpb.Command_Start{Start: start}})
}

// Stop terminates an execution.
func (s *Session) Stop(id, signal string, grace time.Duration) {
	s.send(&driverpb.Command{Body: &driverpb.Command_Stop{Stop: &driverpb.Stop{Execution: id, Signal: signal,
		GraceMs: grace.Milliseconds()}}})
}

// Wait waits for the Exited of an execution.
func (s *Session) Wait(id string) *Result {
	s.tb().Helper()
	r := s.run(id)
	select {
	case <-r.done:
		return &r.Result
	case <-s.drained:
		select {
		case <-r.done:
			return &r.Result
		default:
		}
		s.tb().Fatalf("Execute returned (%v) without an Exited of %s", s.err, id)
	case <-time.After(waitTimeout):
		inconclusive.Fatalf(s.tb(), "no Exited of %s after %v; stdout %q stderr %q", id, waitTimeout,
			truncate(r.Stdout), truncate(r.Stderr))
	}
	return nil
}

// Run starts an execution and waits for its end.
func (s *Session) Run(start *driverpb.Start) *Result {
	s.tb().Helper()
	s.Start(start)
	return s.Wait(start.GetExecution())
}

// Printed waits until an execution's stdout holds text.
func (s *Session) Printed(id, content string) {
	s.tb().Helper()
	s.waitUntil(id, "prints "+content, func(r *executionState) bool { return bytes.Contains(r.Stdout, []byte(content)) })
}

// exited returns an execution's Exited, nil while it runs.
func (s *Session) exited(id string) *driverpb.Exited {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.runs[id].Exited
}

// Stdout returns an execution's output so far.
func (s *Session) Stdout(id string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return string(s.runs[id].Stdout)
}

func (s *Session) waitUntil(id, desc string, cond func(*executionState) bool) {
	s.tb().Helper()
	r := s.run(id)
	deadline := time.After(waitTimeout)
	for {
		s.mu.Lock()
		ok, change, exited := cond(r), r.change, r.Exited
		s.mu.Unlock()
		switch {
		case ok:
			return
		case exited != nil:
			s.tb().Fatalf("%s ended before it %s: %v, stdout %q stderr %q", id, desc, exited, truncate(r.Stdout), truncate(r.Stderr))
		}
		select {
		case <-change:
		case <-deadline:
			inconclusive.Fatalf(s.tb(), "timed out waiting until %s %s; stdout %q stderr %q", id, desc,
				truncate(r.Stdout), truncate(r.Stderr))
		}
	}
}

func (s *Session) run(id string) *executionState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.runs[id]
}

// Cancel ends Execute's context and waits for its return.
func (s *Session) Cancel() error {
	s.cancel()
	return s.wait()
}

// Close closes the commands and waits for Execute's return.
func (s *Session) Close() error {
	s.sending.Lock()
	s.closed = true
	close(s.commands)
	s.sending.Unlock()
	return s.wait()
}

func (s *Session) wait() error {
	s.tb().Helper()
	select {
	case <-s.drained:
		return s.err
	case <-time.After(waitTimeout):
		inconclusive.Fatalf(s.tb(), "Execute has not returned after %v", waitTimeout)
		return nil
	}
}

func truncate(b []byte) []byte {
	const limit = 2000
	if len(b) > limit {
		return b[len(b)-limit:]
	}
	return b
}
