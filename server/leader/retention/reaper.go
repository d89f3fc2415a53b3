// Package retention deletes finished runs when they are too old or too many. It notifies the nodes of each deletion, and
// removes a run's tombstone once all of them have acknowledged it.
package retention

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// minInterval is the minimum time between two passes, so that runs ending one after the other are deleted together.
	minInterval = time.Second
	// tombstoneTTL is the minimum lifetime of a tombstone. A submission that is repeated within it is not mistaken for a new run.
	tombstoneTTL = 10 * time.Minute
	// batchSize is how many runs or tombstones one command deletes. With names of 64 bytes they take half of a command's maximum size.
	batchSize = 500
)

// Policy says how long finished runs are kept, unless their job has keep.
type Policy struct {
	MaxRuns int
	MaxAge  time.Duration
	// IsAgeStated means that MaxAge also applies to the newest result of each job.
	IsAgeStated bool
	// MinAge is how long every run is kept, so that its submitter learns how it ended.
	MinAge time.Duration
}

// Hub is the part of the clients' sessions that a Reaper uses.
type Hub interface {
	DeleteOutputs(node sheaf.NodeID, t state.Tombstone) bool
	Shed(node sheaf.NodeID, m *wire.Shed)
}

// NeededRuns returns a function that reports whether standing jobs need a finished run of a snapshot.
type NeededRuns func(*state.Snapshot) func(*state.Run) bool

// Reaper enforces the retention of one term.
type Reaper struct {
	control.Loop
	hub            Hub
	needed         NeededRuns
	history        *history
	tombstones     tombstones
	anyKeep        atomic.Bool                // some job may have keep; without one, a pass need not check the job of each run
	anyPacks       atomic.Bool                // there may be uploads
	uploadsExpired time.Time                  // of the last pass over them; only Run uses it
	newest         map[sheaf.RunID]*state.Run // pinned only as the newest results of their jobs; only Run uses it
	mayRelease     bool                       // a run was pinned because others use it; only Run uses it
}

// New returns a reaper that knows the finished runs and the tombstones in the state.
func New(env control.Env, hub Hub, policy Policy, needed NeededRuns) *Reaper {
	snap := env.Snapshot()
	r := &Reaper{
		Loop: control.NewLoop(env), hub: hub, needed: needed, history: newHistory(snap, policy, env.Clock.Gap),
		newest: map[sheaf.RunID]*state.Run{},
	}
	for _, x := range slices.SortedStableFunc(snap.Tombstones(), func(a, b *state.Tombstone) int {
		return cmp.Compare(a.DeletedMs, b.DeletedMs)
	}) {
		r.tombstones.add(x)
	}
	r.anyKeep.Store(anyJobHasKeep(snap))
	for run := range snap.Runs() {
		if run.IsPack() {
			r.anyPacks.Store(true)
			break
		}
	}
	return r
}

// RunChanged records whether a run has finished.
func (r *Reaper) RunChanged(run *state.Run) {
	if run.IsPack() {
		if !r.anyPacks.Swap(true) {
			r.Wake()
		}
		return
	}
	if !run.Status.Terminal() {
		r.history.remove(run.ID)
		return
	}
	r.history.add(run)
	r.Wake()
}

// RunDeleted records the tombstone of a run. It is idempotent.
func (r *Reaper) RunDeleted(x *state.Tombstone) {
	r.history.deleted(x.Run)
	r.tombstones.add(x)
	r.Wake()
}

// StandingChanged records that standing jobs may need fewer runs.
func (r *Reaper) StandingChanged() {
	r.history.recheckPinned()
	r.Wake()
}

// AckDeletions records that a node stores nothing more of the runs.
func (r *Reaper) AckDeletions(node sheaf.NodeID, runs []string) {
	r.tombstones.ack(node, runs...)
	r.Wake()
}

// Disconnected stops waiting for a node's acknowledgements. When the node comes back it lists the runs that it stores, and learns which
// of them are deleted.
func (r *Reaper) Disconnected(node sheaf.NodeID) {
	r.tombstones.ackAll(node)
	r.Wake()
}

// ResendDeletions repeats the deletions that a region has not acknowledged, after it has reconnected.
func (r *Reaper) ResendDeletions(region sheaf.NodeID) {
	for _, run := range r.tombstones.unacked(region) {
		r.hub.DeleteOutputs(region, state.Tombstone{Run: run})
	}
}

// Run makes a pass when a run ends, when one is deleted, and when the next one expires, until ctx is done.
func (r *Reaper) Run(ctx context.Context) error {
	return r.Reconcile(ctx, "cannot delete old runs", func(ctx context.Context) (time.Duration, error) {
		next, err := r.reap(ctx)
		return next, cmp.Or(err, wait.Sleep(ctx, minInterval))
	})
}

// reap deletes everything that has expired, and returns the time until the next deletion; 0 means after the next event.
func (r *Reaper) reap(ctx context.Context) (next time.Duration, err error) {
	for more := true; more; {
		unpinDelay := r.history.unpin(r.Clock.NowMs())
		runs, expiryDelay := r.takeExpired()
		next = scheduler.Sooner(unpinDelay, expiryDelay)
		if len(runs) > 0 {
			err = r.deleteRuns(ctx, r.pinAwaited(runs))
		} else if runs, expiryDelay = r.takeSurplusResults(); len(runs) > 0 {
			err = r.deleteRuns(ctx, runs)
		} else {
			next = scheduler.Sooner(next, expiryDelay)
			more, err = r.releaseExpired(ctx)
		}
		if err != nil {
			return 0, err
		}
	}
	delay, err := r.expireUploads(ctx)
	if err != nil {
		return 0, err
	}
	next = scheduler.Sooner(next, delay)
	r.sendDeletions()
	for {
		runs, delay := r.tombstones.takeExpired(r.Clock.NowMs(), tombstoneTTL, batchSize)
		next = scheduler.Sooner(next, delay)
		if len(runs) == 0 {
			return next, nil
		}
		if _, err := r.Propose(ctx, &fsm.ReapRuns{Runs: runs}); err != nil {
			return 0, err
		}
	}
}

// pinAwaited pins the runs that decide whether a standing job has recovered, until another run of that job ends, those that
// standing jobs need, and the newest result of each job. It returns the other runs.
func (r *Reaper) pinAwaited(runs []sheaf.RunID) []sheaf.RunID {
	snap := r.Snapshot()
	isNeeded := r.needed(snap)
	return slices.DeleteFunc(runs, func(id sheaf.RunID) bool {
		run := snap.Run(id)
		delete(r.newest, id)
		switch {
		case run == nil:
			return false
		case snap.AwaitsRecovery(run) || isNeeded(run):
		case r.keepsAsNewest(snap, run):
			r.newest[id] = run
		default:
			return false
		}
		r.history.pin(run)
		return true
	})
}

// deleteRuns deletes finished runs that were taken from the history, with one entry. It skips runs that were retried or deleted in the
// meantime. Runs that still exist afterwards, because the log rejected the deletion or other runs use their outputs by now, return to
// the history.
func (r *Reaper) deleteRuns(ctx context.Context, runs []sheaf.RunID) error {
	snap := r.Snapshot()
	deletable, inUse := snap.Deletable(runs)
	for _, id := range inUse {
		r.history.pin(snap.Run(id))
		r.mayRelease = true
	}
	if len(deletable) == 0 {
		return nil
	}
	ids := runStrings(deletable)
	_, err := r.Propose(ctx, &fsm.DeleteRun{Run: ids[0], More: ids[1:]})
	snap, deleted := r.Snapshot(), 0
	for _, id := range deletable {
		switch run := snap.Run(id); {
		case run == nil:
			deleted++
		case run.Status.Terminal():
			r.history.add(run)
		}
	}
	if control.IgnoreStale(err) != nil {
		return err
	}
	r.Logger.Info("deleted old runs", "runs", deleted, "first", ids[0])
	return nil
}

// releaseExpired breaks chains of expired runs. A run that is kept only for its own outputs would otherwise pin the runs whose outputs
// it reused, and those the runs before them. It reports whether more runs can be deleted now.
func (r *Reaper) releaseExpired(ctx context.Context) (bool, error) {
	snap := r.Snapshot()
	if !r.mayRelease {
		return false, nil
	}
	expired := r.pinAwaited(r.history.pinnedRuns())
	if err := r.expireResults(ctx, expired); err != nil {
		return false, err
	}
	runs := snap.Releasable(expired)
	if len(runs) == 0 {
		r.mayRelease = false
		return false, nil
	}
	for batch := range slices.Chunk(runStrings(runs), batchSize) {
		if _, err := r.Propose(ctx, &fsm.DeleteRun{Release: batch}); err != nil {
			return false, err
		}
	}
	r.history.recheckPinned()
	return true, nil
}

// expireResults deletes the merged manifests of expired runs that others hold. Each lists a whole result, so disk use would otherwise grow
// with the number of runs times that of the files.
func (r *Reaper) expireResults(ctx context.Context, ids []sheaf.RunID) error {
	before := r.Snapshot()
	readers := before.RunsBeingRead()
	ids = slices.DeleteFunc(slices.Clone(ids), func(id sheaf.RunID) bool {
		run := before.Run(id)
		return run == nil || !run.Status.Terminal() || !run.Result.Sealed || readers[id]
	})
	for batch := range slices.Chunk(ids, batchSize) {
		if _, err := r.Propose(ctx, &fsm.DeleteRun{Expire: runStrings(batch)}); err != nil {
			return err
		}
		for _, id := range batch {
			if run := r.Snapshot().Run(id); run == nil || !run.Result.Expired {
				continue
			}
			result := before.Run(id).Result
			for _, holder := range []uint32{result.Node, result.Copy} {
				r.hub.Shed(before.NodeID(holder), &wire.Shed{Outputs: &wire.Executions{Run: string(id)}, MergeAttempt: result.Attempt})
			}
		}
	}
	return nil
}

func runStrings(runs []sheaf.RunID) (ids []string) {
	for _, id := range runs {
		ids = append(ids, string(id))
	}
	return ids
}

// sendDeletions notifies every node of new deletions. A node that is not connected lists the runs that it stores when its next session
// starts, and then learns which of them are deleted.
func (r *Reaper) sendDeletions() {
	unsent := r.tombstones.takeUnsent()
	snap := r.Snapshot()
	for _, x := range unsent {
		for n := range snap.Nodes() {
			if n.Status != sheaf.NodeReady {
				continue
			}
			r.tombstones.expectAck(x, n.ID)
			if !r.hub.DeleteOutputs(n.ID, *x.Tombstone) {
				r.tombstones.ack(n.ID, string(x.Run))
			}
		}
		for _, number := range x.Regions { // they must acknowledge, however long that takes
			if n := snap.NodeByNumber(number); n != nil {
				r.tombstones.expectAck(x, n.ID)
				r.hub.DeleteOutputs(n.ID, state.Tombstone{Run: x.Run})
			}
		}
	}
}
