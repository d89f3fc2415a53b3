package retention

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// history holds the finished runs in order of time, so that a pass checks only the oldest, however many there are.
type history struct {
	Policy
	gap clock.Gap

	mu      sync.Mutex
	order   []finishedRun         // oldest first; an entry is stale unless endedMs has the same time
	endedMs map[sheaf.RunID]int64 // cluster time
	pinned  []finishedRun         // expired runs that others need; checked again when one of those ends or is deleted
}

type finishedRun struct {
	id      sheaf.RunID
	endedMs int64
}

func newHistory(snap *state.Snapshot, policy Policy, gap clock.Gap) *history {
	h := &history{Policy: policy, gap: gap, endedMs: map[sheaf.RunID]int64{}}
	for r := range snap.Runs() {
		if r.Status.Terminal() && r.Share == nil && !r.IsPack() {
			h.endedMs[r.ID] = r.EndedMs
			h.order = append(h.order, finishedRun{r.ID, r.EndedMs})
		}
	}
	slices.SortStableFunc(h.order, func(a, b finishedRun) int { return cmp.Compare(a.endedMs, b.endedMs) })
	return h
}

// stale reports whether an entry's run was taken, deleted or retried since it was inserted. h.mu is held.
func (h *history) stale(f finishedRun) bool {
	ms, ok := h.endedMs[f.id]
	return !ok || ms != f.endedMs
}

// add records that a run has finished. A pinned run stays pinned. A share is kept as long as its home keeps the run.
func (h *history) add(r *state.Run) {
	if r.Share != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	f := finishedRun{r.ID, r.EndedMs}
	if !h.stale(f) || slices.Contains(h.pinned, f) {
		return
	}
	if len(r.Reads) > 0 || r.Job.Notifies(sheaf.NotifyRecovered) {
		h.unpinAll()
	}
	h.insert(f)
}

// insert puts a run in order, usually at the end. h.mu is held.
func (h *history) insert(f finishedRun) {
	h.endedMs[f.id] = f.endedMs
	index := len(h.order)
	for index > 0 && h.order[index-1].endedMs > f.endedMs {
		index--
	}
	for i := index - 1; i >= 0 && h.order[i].endedMs == f.endedMs; i-- {
		if h.order[i] == f {
			return // left from before the run was taken; a second entry would count it twice
		}
	}
	h.order = slices.Insert(h.order, index, f)
}

// remove records that a run is active, perhaps again.
func (h *history) remove(run sheaf.RunID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.endedMs, run)
	h.pinned = slices.DeleteFunc(h.pinned, func(f finishedRun) bool { return f.id == run })
}

// deleted records that a run was deleted. It may have been the last one to need a pinned run.
func (h *history) deleted(run sheaf.RunID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unpinAll()
	delete(h.endedMs, run)
}

// takeExpired takes up to limit runs that are to be deleted at cluster time nowMs: those beyond the newest MaxRuns, and those older than
// MaxAge. next is the time until another one expires; 0 means when a run ends.
func (h *history) takeExpired(nowMs int64, limit int) (runs []sheaf.RunID, next time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for ; len(h.order) > 0 && len(runs) < limit; h.order = h.order[1:] {
		f := h.order[0]
		if h.stale(f) {
			continue
		}
		ttl := h.MaxAge
		if len(h.endedMs) > h.MaxRuns {
			ttl = min(ttl, h.MinAge)
		}
		if left := ttl - h.gap.Age(nowMs, f.endedMs); left > 0 {
			return runs, left
		}
		delete(h.endedMs, f.id)
		runs = append(runs, f.id)
	}
	return runs, 0
}

// pin sets aside a run that has expired but is needed: other runs use its outputs, or its job has not recovered. It does not count
// towards MaxRuns.
func (h *history) pin(r *state.Run) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if f := (finishedRun{r.ID, r.EndedMs}); !slices.Contains(h.pinned, f) {
		h.pinned = append(h.pinned, f)
	}
}

// unpinAll returns the pinned runs to the order. h.mu is held.
func (h *history) unpinAll() {
	for _, f := range h.pinned {
		h.insert(f)
	}
	h.pinned = nil
}

func (h *history) pinnedRuns() (runs []sheaf.RunID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.pinned {
		runs = append(runs, f.id)
	}
	return runs
}
