package leader

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/leader/conflict"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits of the search for conflicts among committed outputs.
const (
	// conflictPaths is how many paths are remembered of all runs together: some 30 MB. The merge compares the rest.
	conflictPaths = 1 << 20
	// conflictDelay is the wait before committed outputs are compared. It gathers many of them, and short runs are
	// over by then: their merge reports a conflict just as soon.
	conflictDelay = 100 * time.Millisecond
	// conflictsAtOnce is how many outputs of a run are read before the next run's turn.
	conflictsAtOnce = 1024
	// conflictRest is how many times the duration of a read the leader pauses after it. So reading takes at most a
	// tenth of the time of the leader and the nodes.
	conflictRest = 9
	// conflictTimeout limits each request to a node, since one that hangs holds up the others.
	conflictTimeout = 10 * time.Second
	// conflictManifest is the longest manifest of an output that is read, in bytes: some 200,000 files, which take
	// five times as much memory once they are decoded. The merge compares longer ones.
	conflictManifest = 32 << 20
	// scannedAtOnce is how many ranges of committed partitions are listed at a time.
	scannedAtOnce = 4096
)

// conflicts tracks the runs whose outputs are compared as they are committed. It exists only in this term's memory
// and is rebuilt from the state and the nodes' manifests. Conflicts that were found are in the log.
type conflicts struct {
	wake chan struct{} // of size 1

	mu     sync.Mutex
	runs   map[sheaf.RunID]struct{} // to be compared
	anew   map[sheaf.RunID]struct{} // gave up outputs, so that their index may be stale
	unseen map[sheaf.RunID]bool     // have outputs that only the merge compares

	// used by keepConflicts alone
	room    conflict.Room
	watched map[sheaf.RunID]*watched
}

// watched is the index of one run's outputs.
type watched struct {
	index  *conflict.Index
	seen   []uint64 // one bit per partition, set once its output was compared
	missed bool     // some outputs can never be read
}

func newConflicts() *conflicts {
	return &conflicts{
		wake: make(chan struct{}, 1), runs: map[sheaf.RunID]struct{}{}, anew: map[sheaf.RunID]struct{}{}, unseen: map[sheaf.RunID]bool{},
		room: conflict.Room{Left: conflictPaths}, watched: map[sheaf.RunID]*watched{},
	}
}

// changed queues a run whose outputs may have changed, or that is over.
func (c *conflicts) changed(r *state.Run) {
	if len(r.Job.Outputs) == 0 || !conflict.Watches(r.Job) {
		return
	}
	if n := r.Counts(); n.Succeeded+n.Reused < 2 && !r.Status.Terminal() {
		return
	}
	c.mu.Lock()
	c.runs[r.ID] = struct{}{}
	c.mu.Unlock()
	poke(c.wake)
}

// begin queues a run to be compared from the beginning, since it gave up outputs.
func (c *conflicts) begin(r *state.Run) {
	c.mu.Lock()
	c.anew[r.ID] = struct{}{}
	c.mu.Unlock()
	c.changed(r)
}

// take returns the queued runs, ordered by ID.
func (c *conflicts) take() []sheaf.RunID {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.anew {
		c.drop(id)
	}
	list := slices.Sorted(maps.Keys(c.runs))
	clear(c.anew)
	clear(c.runs)
	return list
}

// drop forgets a run. c.mu is held.
func (c *conflicts) drop(id sheaf.RunID) {
	if w := c.watched[id]; w != nil {
		w.index.Close()
		delete(c.watched, id)
	}
	delete(c.unseen, id)
}

// over forgets a run that needs no further comparison.
func (c *conflicts) over(id sheaf.RunID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drop(id)
}

// note records whether some of a run's outputs are left to the merge.
func (c *conflicts) note(id sheaf.RunID, w *watched) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.missed || w.index.Full() {
		c.unseen[id] = true
	}
}

// LeftToMerge reports whether only the merge compares some committed outputs of the run.
func (t *Term) LeftToMerge(run sheaf.RunID) bool {
	t.conflicts.mu.Lock()
	defer t.conflicts.mu.Unlock()
	return t.conflicts.unseen[run]
}

// keepConflicts compares outputs as they are committed, and logs pairs that cannot be merged.
func (t *Term) keepConflicts(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.conflicts.wake:
		}
		if !pause(ctx, conflictDelay) {
			return ctx.Err()
		}
		rest, began := time.Duration(0), time.Now()
		for _, id := range t.conflicts.take() {
			more, err := t.compareOutputs(ctx, id)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil {
				t.Logger.Debug("cannot compare outputs; retrying", "run", id, "error", err)
				rest = retryPause
			}
			if r := t.Store.Snapshot().Run(id); r != nil && (more || err != nil) {
				t.conflicts.changed(r)
			}
		}
		if !pause(ctx, max(rest, conflictRest*time.Since(began))) {
			return ctx.Err()
		}
	}
}

// compareOutputs compares the next batch of a run's outputs. more reports whether there may be others. Errors are
// temporary, and the caller retries.
func (t *Term) compareOutputs(ctx context.Context, id sheaf.RunID) (more bool, err error) {
	snap := t.Store.Snapshot()
	r := snap.Run(id)
	if r == nil || r.Partitions == nil || r.Status != sheaf.RunRunning && r.Status != sheaf.RunPending || r.Stopping() ||
		snap.Conflict(r) != nil {
		t.conflicts.over(id)
		return false, nil
	}
	w := t.conflicts.watched[id]
	if w == nil {
		w = &watched{index: conflict.New(r.Job, &t.conflicts.room), seen: make([]uint64, (r.Partitions.Len()+63)/64)}
		t.conflicts.watched[id] = w
	}
	c := &comparison{term: t, snap: snap, run: r, watched: w, origins: snap.Origins()}
	list := w.next(r)
	err = c.read(ctx, list)
	t.conflicts.note(id, w)
	return len(list) == conflictsAtOnce, err
}

// next returns committed partitions whose outputs were not compared yet.
func (w *watched) next(r *state.Run) []int {
	var list []int
	for from := 0; ; {
		committed := r.Committed(from, scannedAtOnce)
		for _, x := range committed {
			for i := x.First; i <= x.Last; i++ {
				word := w.seen[i/64]
				if word == ^uint64(0) {
					i |= 63
					continue
				}
				if word>>(i%64)&1 == 1 {
					continue
				}
				if list = append(list, i); len(list) == conflictsAtOnce {
					return list
				}
			}
		}
		if len(committed) < scannedAtOnce {
			return list
		}
		from = committed[len(committed)-1].Last + 1
	}
}

func (w *watched) done(p int) { w.seen[p/64] |= 1 << (p % 64) }
