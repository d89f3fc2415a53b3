package leader

import (
	"context"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// releaseExpired breaks chains of runs that are past their retention. A run that stays only for its own outputs would otherwise hold
// the runs whose outputs it reused, and those the runs before them. It reports whether more runs can be deleted now.
func (t *Term) releaseExpired(ctx context.Context) (bool, error) {
	snap := t.Store.Snapshot()
	if snap.Level() < level.Recovery {
		return false, nil
	}
	runs := snap.Releasable(t.withoutFailing(t.history.held()))
	for some := range slices.Chunk(runs, deleteAtOnce) {
		c := &fsm.DeleteRun{}
		for _, id := range some {
			c.Release = append(c.Release, string(id))
		}
		if _, err := t.propose(ctx, &fsm.Command{Body: &fsm.Command_DeleteRun{DeleteRun: c}}); err != nil {
			return false, err
		}
	}
	if len(runs) > 0 {
		t.history.mu.Lock()
		defer t.history.mu.Unlock()
		t.history.letGo()
	}
	return len(runs) > 0, nil
}

// held returns the runs that are due but were put aside.
func (h *history) held() []sheaf.RunID {
	h.mu.Lock()
	defer h.mu.Unlock()
	runs := make([]sheaf.RunID, len(h.inUse))
	for i, f := range h.inUse {
		runs[i] = f.run
	}
	return runs
}
