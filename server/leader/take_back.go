package leader

import (
	"context"
	"sync"

	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// takeBacks holds the runs whose unstarted work is to be taken back from the nodes.
type takeBacks struct {
	mu   sync.Mutex
	runs map[sheaf.RunID]bool
	wake chan struct{} // of size 1
}

func newTakeBacks() takeBacks {
	return takeBacks{runs: map[sheaf.RunID]bool{}, wake: make(chan struct{}, 1)}
}

func (b *takeBacks) add(run sheaf.RunID) {
	b.mu.Lock()
	b.runs[run] = true
	b.mu.Unlock()
	poke(b.wake)
}

func (b *takeBacks) take() []sheaf.RunID {
	b.mu.Lock()
	defer b.mu.Unlock()
	runs := make([]sheaf.RunID, 0, len(b.runs))
	for r := range b.runs {
		runs = append(runs, r)
	}
	clear(b.runs)
	return runs
}

// holdBack takes back waiting work of runs that are paused or over their parallelism limit: a node may have
// reconnected with such work, or the previous leader may have stopped before it asked. A node may also have reconnected
// without the devices that its work needs.
func (t *Term) holdBack() {
	for r := range t.Store.Snapshot().LiveRuns() {
		if over(r) > 0 || len(r.Job.Task.Resources.Devices) > 0 {
			t.back.add(r.ID)
		}
	}
}

// keepBack takes back work that has not started: all of a paused run, the excess of other runs over their limit, and
// work on nodes that have lost its devices. Asking the nodes for more than necessary is harmless, since the work is placed
// again.
func (t *Term) keepBack(ctx context.Context) error {
	for {
		for _, id := range t.back.take() {
			snap := t.Store.Snapshot()
			r := snap.Run(id)
			if r == nil || r.Status.Terminal() {
				continue
			}
			over := over(r)
			for _, c := range r.NodeCounts() {
				n := snap.NodeByNumber(c.Node)
				if n == nil || c.Assigned == 0 {
					continue
				}
				most := min(over, int(c.Assigned))
				if code, _ := match.LacksDevices(&n.Node, r.Job.Task.Resources.Devices, snap.Level()); code != "" && n.Remote == "" {
					most = int(c.Assigned)
				}
				if most <= 0 {
					continue
				}
				if err := t.hub.TakeBack(ctx, n.ID, id, most); err != nil {
					if ctx.Err() != nil {
						return ctx.Err()
					}
					t.Logger.Warn("cannot take work back", "run", id, "node", n.ID, "error", err)
				}
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.back.wake:
		}
	}
}

// over returns how many executions exceed the run's parallelism limit, which is 0 for a paused run.
func over(r *state.Run) int {
	if r.Paused() {
		return r.UnderWay()
	}
	if bound := r.Bound(0); bound > 0 && !r.BoundByNodes() {
		return r.UnderWay() - bound
	}
	return 0
}
