package conflict

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxPaths is how many paths of all runs together are indexed: some 30 MB. The merge compares the rest.
	maxPaths = 1 << 20
	// batchDelay is the wait before committed outputs are compared. It batches them, and short runs have ended by then: their merge
	// reports a conflict just as soon.
	batchDelay = 100 * time.Millisecond
	// batchSize is how many outputs of a run are read before the next run's turn.
	batchSize = 1024
	// cooldownFactor is how many times the duration of a pass the detector sleeps after it. So reading takes at most a tenth of the time
	// of the leader and the nodes.
	cooldownFactor = 9
	// scanSize is how many ranges of committed partitions are listed at a time.
	scanSize = 4096
)

// Detector compares outputs as they are committed, and logs pairs that cannot be merged. Its indexes exist only in this term's memory,
// and are rebuilt from the state and the nodes' manifests.
type Detector struct {
	control.Loop
	connect func(sheaf.NodeID) (wire.NodesClient, error)

	// Only Run uses these.
	budget  Budget
	indexes map[sheaf.RunID]*runIndex

	mu     sync.Mutex
	queued map[sheaf.RunID]bool
	stale  map[sheaf.RunID]bool // lost outputs, so that their index may be outdated
}

// runIndex is the index of one run's outputs.
type runIndex struct {
	*Index
	compared []uint64 // one bit per partition
}

// NewDetector returns the detector of a term. connect returns the service of a node.
func NewDetector(env control.Env, connect func(sheaf.NodeID) (wire.NodesClient, error)) *Detector {
	return &Detector{
		Loop: control.NewLoop(env), connect: connect, budget: Budget{Left: maxPaths}, indexes: map[sheaf.RunID]*runIndex{},
		queued: map[sheaf.RunID]bool{}, stale: map[sheaf.RunID]bool{},
	}
}

// RunChanged queues a run whose outputs may have changed, or that has ended.
func (d *Detector) RunChanged(r *state.Run) {
	if len(r.Job.Outputs) == 0 || !CanConflict(r.Job) {
		return
	}
	if n := r.Counts(); n.Succeeded+n.Reused < 2 && !r.Status.Terminal() {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.queued[r.ID] = true
	d.Wake()
}

// Reset queues a run to be compared from the beginning, since some of its outputs were invalidated.
func (d *Detector) Reset(r *state.Run) {
	d.mu.Lock()
	d.stale[r.ID] = true
	d.mu.Unlock()
	d.RunChanged(r)
}

// takeQueued returns the queued runs, ordered by ID.
func (d *Detector) takeQueued() []sheaf.RunID {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id := range d.stale {
		d.forget(id)
	}
	runs := slices.Sorted(maps.Keys(d.queued))
	clear(d.stale)
	clear(d.queued)
	return runs
}

// forget drops the index of a run. d.mu is held.
func (d *Detector) forget(id sheaf.RunID) {
	if index := d.indexes[id]; index != nil {
		index.Close()
		delete(d.indexes, id)
	}
}

// Run compares outputs until ctx is done.
func (d *Detector) Run(ctx context.Context) error {
	for control.Await(ctx, 0, d.Woken(), nil) == nil && wait.Sleep(ctx, batchDelay) == nil {
		var backoff time.Duration
		start := time.Now()
		for _, id := range d.takeQueued() {
			more, err := d.compareBatch(ctx, id)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil {
				d.Logger.Debug("cannot compare outputs; retrying", "run", id, "error", err)
				backoff = control.RetryDelay
			}
			if r := d.Snapshot().Run(id); r != nil && (more || err != nil) {
				d.RunChanged(r)
			}
		}
		_ = wait.Sleep(ctx, max(backoff, cooldownFactor*time.Since(start))) // the loop checks ctx
	}
	return ctx.Err()
}

// compareBatch compares the next batch of a run's outputs. more reports whether there may be others. Errors are transient.
func (d *Detector) compareBatch(ctx context.Context, id sheaf.RunID) (more bool, err error) {
	snap := d.Snapshot()
	r := snap.Run(id)
	if r == nil || r.Partitions == nil || r.Status != sheaf.RunRunning && r.Status != sheaf.RunPending || r.Stopping() ||
		snap.Conflict(r) != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.forget(id)
		return false, nil
	}
	index := d.indexes[id]
	if index == nil {
		index = &runIndex{Index: New(r.Job, &d.budget), compared: make([]uint64, (r.Partitions.Len()+63)/64)}
		d.indexes[id] = index
	}
	partitions := index.nextBatch(r)
	err = (&comparison{d, snap, r, index, snap.Origins()}).compare(ctx, partitions)
	return len(partitions) == batchSize, err
}

// nextBatch returns committed partitions whose outputs were not compared yet.
func (x *runIndex) nextBatch(r *state.Run) (partitions []int) {
	for from := 0; ; {
		committed := r.Committed(from, scanSize)
		for _, span := range committed {
			for p := span.First; p <= span.Last; p++ {
				word := x.compared[p/64]
				if word == ^uint64(0) {
					p |= 63
					continue
				}
				if word>>(p%64)&1 == 1 {
					continue
				}
				partitions = append(partitions, p)
				if len(partitions) == batchSize {
					return partitions
				}
			}
		}
		if len(committed) < scanSize {
			return partitions
		}
		from = committed[len(committed)-1].Last + 1
	}
}

func (x *runIndex) markCompared(p int) { x.compared[p/64] |= 1 << (p % 64) }
