package execution

import (
	"testing"
	"time"
)

// TestOneOutputWaitsForEachSlot: the next task starts while an output is hashed, but outputs do not pile up.
func TestOneOutputWaitsForEachSlot(t *testing.T) {
	const slots = 2
	c, now := newTestCore(slots), time.Unix(1, 0)
	addPreparedRun(c, spec("a", func(s *Spec) { s.Stages = true }), 100, now)
	var collecting []*Execution
	// runTasks lets each task exit that can start.
	runTasks := func() {
		for fx := effects(c, now); len(fx.Stage)+len(fx.Start)+len(fx.Collect) > 0; fx = effects(c, now) {
			collecting = append(collecting, fx.Collect...)
			for _, x := range fx.Stage {
				c.Staged(x, now)
			}
			for _, x := range fx.Start {
				exit(c, x)
			}
		}
	}
	if runTasks(); len(collecting) != 2*slots {
		t.Fatalf("got %d outputs, want %d: one that has left each slot, and one in it", len(collecting), 2*slots)
	}
	first := collecting[len(collecting)-1]
	if c.Repeat(first); !first.Result.Stopped() {
		t.Errorf("got %+v for a repeated execution, want a stop, which costs no attempt", first.Result)
	}
	if runTasks(); len(collecting) != 2*slots+1 {
		t.Errorf("got %d outputs after one was collected, want one more task", len(collecting))
	}
}
