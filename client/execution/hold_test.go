package execution

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// TestHold: a task whose exit is held has no slot and does not time out, but can still be evicted.
func TestHold(t *testing.T) {
	c := newTestCore(1)
	addPreparedRun(c, spec("r", func(s *Spec) { s.Timeout = time.Second }), 3, t0)
	next := func() *Execution {
		t.Helper()
		started := effects(c, t0).Start
		if len(started) != 1 {
			t.Fatalf("got %d starts, want 1", len(started))
		}
		return started[0]
	}
	first := next()
	c.Hold(first, true)
	second := next()
	c.Hold(second, false)
	c.Tick(t0.Add(2*time.Second), func(*Run) time.Duration { return 0 })
	exit(c, first)
	if got := first.Result.Outcome; got != sheaf.OutcomeSucceeded {
		t.Errorf("got %v, want success", got)
	}
	if got := len(effects(c, t0).Start); got != 0 {
		t.Errorf("got %d starts while the slot is taken, want 0", got)
	}
	c.Evict(t0)
	exit(c, second)
	if !second.Result.Stopped() {
		t.Errorf("got %v, want a stop", second.Result.Outcome)
	}
	next()
}
