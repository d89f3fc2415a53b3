package retention

import (
	"cmp"
	"maps"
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
	pinned  map[sheaf.RunID]int64 // the same for expired runs that others need
	// mayUnpin is set if a run or standing job has changed that may have been the last to need a pinned run.
	mayUnpin   bool
	unpinnedMs int64 // when they were last checked
}

// pinnedPerSecond is how many pinned runs are checked again per second at most. Each idle standing job has one, and must cost little.
const pinnedPerSecond = 100

type finishedRun struct {
	id      sheaf.RunID
	endedMs int64
}

func oldestFirst(a, b finishedRun) int { return cmp.Compare(a.endedMs, b.endedMs) }

func newHistory(snap *state.Snapshot, policy Policy, gap clock.Gap) *history {
	h := &history{Policy: policy, gap: gap, endedMs: map[sheaf.RunID]int64{}, pinned: map[sheaf.RunID]int64{}}
	for r := range snap.Runs() {
		if r.Status.Terminal() && r.Share == nil && !r.IsPack() {
			h.endedMs[r.ID] = r.EndedMs
			h.order = append(h.order, finishedRun{r.ID, r.EndedMs})
		}
	}
	slices.SortStableFunc(h.order, oldestFirst)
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
	if ms, isPinned := h.pinned[r.ID]; !h.stale(f) || isPinned && ms == r.EndedMs {
		return
	}
	delete(h.pinned, r.ID)
	h.mayUnpin = true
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
	delete(h.pinned, run)
}

// deleted records that a run was deleted. It may have been the last one to need a pinned run.
func (h *history) deleted(run sheaf.RunID) {
	h.remove(run)
	h.recheckPinned()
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

// pin sets aside a run that has expired but is needed by other runs or by standing jobs. It does not count towards MaxRuns.
func (h *history) pin(r *state.Run) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pinned[r.ID] = r.EndedMs
}

// recheckPinned records that some pinned runs may no longer be needed.
func (h *history) recheckPinned() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mayUnpin = true
}

// unpin returns the pinned runs to the order, if some may no longer be needed. If that has to wait, it returns the delay.
func (h *history) unpin(nowMs int64) (delay time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.mayUnpin {
		return 0
	}
	if dueMs := h.unpinnedMs + int64(len(h.pinned)/pinnedPerSecond)*1000; nowMs < dueMs {
		return time.Duration(dueMs-nowMs) * time.Millisecond
	}
	h.mayUnpin, h.unpinnedMs = false, nowMs
	if len(h.pinned) > 0 {
		h.order = h.withPinned()
		maps.Copy(h.endedMs, h.pinned)
		clear(h.pinned)
	}
	return 0
}

// withPinned returns all finished runs, oldest first. h.mu is held.
func (h *history) withPinned() []finishedRun {
	runs := slices.DeleteFunc(slices.Clone(h.order), h.stale)
	for id, endedMs := range h.pinned {
		if f := (finishedRun{id, endedMs}); h.stale(f) {
			runs = append(runs, f)
		}
	}
	slices.SortStableFunc(runs, oldestFirst)
	return runs
}

func (h *history) pinnedRuns() []sheaf.RunID {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Keys(h.pinned))
}
