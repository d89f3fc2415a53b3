package rejection

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// watchInterval is how long a run may wait for a verdict that no report brings about.
const watchInterval = 2 * time.Second

// Watcher fails a run whose last candidates have gone without an answer, after all others have given up. It reads only the marks in the
// log, so a new leader continues. A pinned image exists, so such a run waits for its nodes like any other.
type Watcher struct {
	control.Loop
	Judge *Judge
}

// Run checks the runs until ctx is done.
func (w *Watcher) Run(ctx context.Context) error {
	return w.Reconcile(ctx, "cannot fail a run that no node can prepare", func(ctx context.Context) (next time.Duration, err error) {
		snap := w.Snapshot()
		for r := range snap.LiveRuns() {
			if verdict := w.Judge.findVerdict(snap, r); verdict != nil {
				_, proposeErr := w.Propose(ctx, verdict)
				err = errors.Join(err, control.IgnoreStale(proposeErr))
			}
		}
		return watchInterval, err
	})
}

// findVerdict returns the command that fails a run, or nil.
func (j *Judge) findVerdict(snap *state.Snapshot, r *state.Run) *fsm.NodePrepareFailed {
	if len(r.Prepare) == 0 || r.IsPinned() || r.Stopping() || r.Nodes != nil || r.Spread != nil ||
		r.CurrentTask().Artifact() == "" || len(holders(snap, r)) > 0 {
		return nil
	}
	candidates := j.feasible(snap, r)
	if len(candidates) == 0 ||
		slices.ContainsFunc(candidates, func(id sheaf.NodeID) bool { return !r.PrepareExhausted(snap.Node(id).Number) }) {
		return nil
	}
	n := snap.Node(slices.Min(candidates))
	reason, _ := r.PrepareBlocked(n.Number, snap.TimeMs())
	kind := wire.Kind_KIND_PARTITION
	if currentKey(r).isReduce {
		kind = wire.Kind_KIND_REDUCE
	}
	return &fsm.NodePrepareFailed{Run: string(r.ID), Node: string(n.ID), Session: n.Session, Error: "on " + n.Name + ": " + reason,
		Invalid: true, Kind: kind}
}
