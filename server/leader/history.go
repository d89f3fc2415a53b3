package leader

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// history holds the finished runs, and the tombstones of deleted ones, in order of time. So retention looks only at
// the oldest, however many there are.
type history struct {
	gap    gap
	mu     sync.Mutex
	order  []finished            // oldest first; some no longer exist
	ended  map[sheaf.RunID]int64 // cluster time at which each ended
	inUse  []finished            // due runs that others need: due again when one of those ends or is deleted
	graves []*grave              // oldest first
	of     map[sheaf.RunID]*grave
}

type finished struct {
	run     sheaf.RunID
	endedMs int64
}

// grave is a tombstone, with the nodes that have not confirmed the deletion.
type grave struct {
	run         sheaf.RunID
	unpublished string // from state.Tombstone
	deletedMs   int64
	waits       map[sheaf.NodeID]bool
	regions     []uint32 // from state.Tombstone
}

func newHistory(snap *state.Snapshot, g gap) *history {
	h := &history{gap: g, ended: map[sheaf.RunID]int64{}, of: map[sheaf.RunID]*grave{}}
	for r := range snap.Runs() {
		if r.Status.Terminal() && r.Share == nil {
			h.ended[r.ID] = r.EndedMs
			h.order = append(h.order, finished{r.ID, r.EndedMs})
		}
	}
	slices.SortStableFunc(h.order, func(a, b finished) int { return cmp.Compare(a.endedMs, b.endedMs) })
	for stone := range snap.Tombstones() {
		h.bury(stone)
	}
	slices.SortStableFunc(h.graves, func(a, b *grave) int { return cmp.Compare(a.deletedMs, b.deletedMs) })
	return h
}

// add records that a run is over. A run that hold has put aside stays there. A share is kept as long as its home keeps
// the run.
func (h *history) add(r *state.Run) {
	if r.Share != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	f := finished{r.ID, r.EndedMs}
	if at, ok := h.ended[r.ID]; ok && at == r.EndedMs || slices.Contains(h.inUse, f) {
		return
	}
	if len(r.Reads) > 0 || r.Job.Notifies(sheaf.NotifyRecovered) {
		h.letGo()
	}
	h.put(f)
}

// put inserts a run at its place in the order, usually the last. h.mu is held.
func (h *history) put(f finished) {
	h.ended[f.run] = f.endedMs
	at := len(h.order)
	for at > 0 && h.order[at-1].endedMs > f.endedMs {
		at--
	}
	for i := at - 1; i >= 0 && h.order[i].endedMs == f.endedMs; i-- {
		if h.order[i] == f {
			return // left from before it was taken; a second entry would count it twice
		}
	}
	h.order = slices.Insert(h.order, at, f)
}

// again records that a run is no longer over.
func (h *history) again(run sheaf.RunID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.ended, run)
	h.inUse = slices.DeleteFunc(h.inUse, func(f finished) bool { return f.run == run })
}

// due takes at most `most` runs that are to be deleted at cluster time nowMs: those beyond the newest keep, and those
// older than age, but none younger than least. next is when to ask again; 0 means when a run ends.
func (h *history) due(nowMs int64, keep int, age, least time.Duration, most int) (runs []sheaf.RunID, next time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.order) > 0 && len(runs) < most {
		o := h.order[0]
		if at, ok := h.ended[o.run]; !ok || at != o.endedMs {
			h.order = h.order[1:]
			continue
		}
		limit := age
		if len(h.ended) > keep {
			limit = min(age, least)
		}
		if left := limit - h.gap.age(nowMs, o.endedMs); left > 0 {
			return runs, left
		}
		h.order = h.order[1:]
		delete(h.ended, o.run)
		runs = append(runs, o.run)
	}
	return runs, 0
}

// hold puts aside runs that are due but needed: other runs use their outputs, or their job has not recovered. They do not count among the
// runs to keep.
func (h *history) hold(runs []sheaf.RunID, endedMs func(sheaf.RunID) int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, id := range runs {
		if f := (finished{id, endedMs(id)}); !slices.Contains(h.inUse, f) {
			h.inUse = append(h.inUse, f)
		}
	}
}

// letGo returns the runs that were put aside to the order. h.mu is held.
func (h *history) letGo() {
	for _, f := range h.inUse {
		h.put(f)
	}
	h.inUse = nil
}

// bury records a tombstone. Tombstones that are already known do not change.
func (h *history) bury(stone *state.Tombstone) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.letGo()
	delete(h.ended, stone.Run)
	if h.of[stone.Run] == nil {
		g := &grave{run: stone.Run, unpublished: stone.Unpublished, deletedMs: stone.DeletedMs, regions: stone.Regions}
		h.of[stone.Run] = g
		h.graves = append(h.graves, g)
	}
}

// untold returns the deletions that no node was told about.
func (h *history) untold() []*grave {
	h.mu.Lock()
	defer h.mu.Unlock()
	var list []*grave
	for i := len(h.graves) - 1; i >= 0 && h.graves[i].waits == nil; i-- {
		list = append(list, h.graves[i])
	}
	slices.Reverse(list)
	return list
}

// told records which nodes have to confirm a deletion.
func (h *history) told(g *grave, nodes map[sheaf.NodeID]bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	g.waits = nodes
}

// tell records that a node is about to be told about a deletion.
func (h *history) tell(g *grave, node sheaf.NodeID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	g.waits[node] = true
	return true
}

// confirmed records that a node keeps nothing more of the runs.
func (h *history) confirmed(node sheaf.NodeID, runs []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, run := range runs {
		if g := h.of[sheaf.RunID(run)]; g != nil {
			delete(g.waits, node)
		}
	}
}

// gone records that a node's session is over. When the node comes back it lists the runs that it keeps, and is told
// again which of them are deleted.
func (h *history) gone(node sheaf.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, g := range h.graves {
		delete(g.waits, node)
	}
}

// unconfirmed returns the deletions that a region has not confirmed.
func (h *history) unconfirmed(region sheaf.NodeID) []*grave {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(h.graves), func(g *grave) bool { return !g.waits[region] })
}

// forgotten takes at most `most` tombstones that are older than age and that every node has confirmed.
func (h *history) forgotten(nowMs int64, age time.Duration, most int) (runs []string, next time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var kept []*grave
	for i, g := range h.graves {
		left := age - time.Duration(nowMs-g.deletedMs)*time.Millisecond
		if left > 0 || len(runs) == most {
			next = max(left, 0)
			kept = append(kept, h.graves[i:]...)
			break
		}
		if g.waits == nil || len(g.waits) > 0 {
			kept = append(kept, g)
			continue
		}
		runs = append(runs, string(g.run))
		delete(h.of, g.run)
	}
	h.graves = kept
	return runs, next
}
