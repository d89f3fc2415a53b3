package leader

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

// deadlineTimer advances cluster time when the deadline of a run is due, and only then.
type deadlineTimer struct {
	control.Loop
	nextMs atomic.Int64 // cluster time; 0 if no run has a deadline
}

// Run implements component.
func (d *deadlineTimer) Run(ctx context.Context) error {
	return d.Reconcile(ctx, "cannot advance cluster time", func(ctx context.Context) (time.Duration, error) {
		for {
			next := d.Snapshot().NextDeadlineMs()
			d.nextMs.Store(next)
			if left := d.Clock.Until(next); next == 0 || left > 0 {
				return left, nil
			}
			if _, err := d.Propose(ctx, &fsm.AdvanceTime{}); err != nil {
				return 0, err
			}
		}
	})
}

// observe resets the timer if the deadline of r is the next one.
func (d *deadlineTimer) observe(r *state.Run) {
	if r.DeadlineMs == 0 || r.Stopping() {
		return
	}
	for {
		next := d.nextMs.Load()
		if next != 0 && next <= r.DeadlineMs {
			return
		}
		if d.nextMs.CompareAndSwap(next, r.DeadlineMs) {
			d.Wake()
			return
		}
	}
}
