package placement

import (
	"context"
	"errors"
	"time"

	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/multiregion"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// stuckThreshold is how long no node may suit a run before its receivers are told. A node that restarts is back by then.
	stuckThreshold = time.Minute
	stuckInterval  = 5 * time.Second
)

// StuckWatcher sends the alerts about runs that no node or pool can take. They would wait for ever, and never fail.
type StuckWatcher struct {
	control.Loop
	Evaluator *Evaluator
}

// Run checks the runs until ctx is done.
func (w *StuckWatcher) Run(ctx context.Context) error {
	var since map[sheaf.RunID]time.Time
	return w.Reconcile(ctx, "cannot report a run that no node can take", func(ctx context.Context) (_ time.Duration, err error) {
		snap, before := w.Snapshot(), since
		since = map[sheaf.RunID]time.Time{}
		for r := range snap.LiveRuns() {
			if len(r.Job.Notify) == 0 || r.WasStuck || r.Share != nil {
				continue
			}
			reason := w.Evaluator.stuckReason(snap, r)
			switch first, wasStuck := before[r.ID]; {
			case reason == "":
			case !wasStuck:
				since[r.ID] = time.Now()
			default:
				if since[r.ID] = first; time.Since(first) >= stuckThreshold {
					_, proposeErr := w.Propose(ctx, &fsm.NoteStuck{Run: string(r.ID), Reason: reason})
					err = errors.Join(err, control.IgnoreStale(proposeErr))
				}
			}
		}
		return stuckInterval, err
	})
}

// stuckReason returns why nothing of a run is under way and no node or pool can take its waiting work, or "".
func (e *Evaluator) stuckReason(snap *state.Snapshot, r *state.Run) string {
	if r.Paused() || len(r.WaitsFor) > 0 || r.InFlight() > 0 {
		return ""
	}
	nowMs := e.Clock.NowMs()
	req, _, ok := e.request(snap, r, r.Need(nowMs), nowMs, sheaf.MaxPartitions, nil)
	if !ok {
		return ""
	}
	x := multiregion.Schedule(snap, r, req).Explanation
	if x.Placeable() {
		return ""
	}
	if _, isSupplied := e.poolWaits(snap, r); isSupplied {
		return ""
	}
	if x.Nodes == 0 {
		return "no node can take it: there is none"
	}
	return "no node can take it: " + x.Text()
}
