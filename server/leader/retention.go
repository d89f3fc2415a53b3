package leader

import (
	"context"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// reapPause is the least time between two passes of retention, so that runs ending one after the other are
	// deleted together.
	reapPause = time.Second
	// stonesFor is the least time that a tombstone stays. A submission that is repeated within that time is not taken
	// for a new run.
	stonesFor = 10 * time.Minute
	// deleteAtOnce is how many runs one command deletes. With names of 64 bytes they take half of a command's maximum
	// size.
	deleteAtOnce = 500
	// reapAtOnce is how many tombstones one command removes. With names of 64 bytes it stays well below a command's
	// maximum size.
	reapAtOnce = 500
	// rangesAtOnce is how many ranges of outputs one command names: three varints each.
	rangesAtOnce = 2048
)

// keepRetention deletes runs that ended long enough ago, tells the nodes, and removes tombstones that are no longer
// needed. It looks when a run ends, when one is deleted, and when the next one grows too old.
func (t *Term) keepRetention(ctx context.Context) error {
	return t.again(ctx, "cannot delete old runs", t.reap, func(ctx context.Context) (time.Duration, error) {
		next, err := t.retain(ctx)
		pause(ctx, reapPause)
		return next, err
	})
}

// retain deletes everything that is due, and returns how long it is until the next deletion; 0 means after the next
// event.
func (t *Term) retain(ctx context.Context) (next time.Duration, err error) {
	for {
		var runs []sheaf.RunID
		if runs, next = t.runsDue(); len(runs) == 0 {
			released, err := t.releaseExpired(ctx)
			if err != nil {
				return 0, err
			}
			if !released {
				break
			}
			continue
		}
		if err := t.deleteRuns(ctx, t.withoutFailing(runs), "retention"); err != nil {
			return 0, err
		}
	}
	if err := t.relieve(ctx); err != nil {
		return 0, err
	}
	t.tellDeleted()
	for {
		gone, wait := t.history.forgotten(t.clock.nowMs(), stonesFor, reapAtOnce)
		next = scheduler.Sooner(next, wait)
		if len(gone) == 0 {
			return next, nil
		}
		if _, err := t.propose(ctx, &fsm.Command{Body: &fsm.Command_ReapRuns{ReapRuns: &fsm.ReapRuns{Runs: gone}}}); err != nil {
			return 0, err
		}
	}
}

// withoutFailing puts aside the runs that tell whether a standing job recovers, until another run of theirs ends, and
// those whose results wait for a standing job.
func (t *Term) withoutFailing(runs []sheaf.RunID) []sheaf.RunID {
	snap := t.Store.Snapshot()
	return slices.DeleteFunc(runs, func(id sheaf.RunID) bool {
		r := snap.Run(id)
		if r == nil || !snap.AwaitsRecovery(r) && !snap.AwaitsReader(r) {
			return false
		}
		t.history.hold([]sheaf.RunID{id}, func(sheaf.RunID) int64 { return r.EndedMs })
		return true
	})
}

// deleteRuns deletes finished runs that were taken from history, with one entry. It skips runs that were retried or
// deleted in the meantime. Runs that still exist afterwards, because the log refused the deletion or other runs use
// their outputs by now, go back to history.
func (t *Term) deleteRuns(ctx context.Context, runs []sheaf.RunID, why string) error {
	snap := t.Store.Snapshot()
	c := &fsm.DeleteRun{}
	free, held := snap.Deletable(runs)
	t.history.hold(held, func(id sheaf.RunID) int64 { return snap.Run(id).EndedMs })
	for _, id := range free {
		if c.Run == "" {
			c.Run = string(id)
		} else {
			c.More = append(c.More, string(id))
		}
	}
	if c.Run == "" {
		return nil
	}
	_, err := t.propose(ctx, &fsm.Command{Body: &fsm.Command_DeleteRun{DeleteRun: c}})
	deleted := 0
	for snap, i := t.Store.Snapshot(), 0; i < len(free); i++ {
		switch r := snap.Run(free[i]); {
		case r == nil:
			deleted++
		case r.Status.Terminal():
			t.history.add(r)
		}
	}
	if class := sheaf.ClassOf(err); err != nil && class != sheaf.Conflict && class != sheaf.NotFound {
		return err
	}
	t.Logger.Info("deleted old runs", "runs", deleted, "first", c.Run, "why", why)
	return nil
}

// tellDeleted tells every node about new deletions. A node that is not connected lists the runs that it keeps when
// its next session starts, and then learns which of them are deleted.
func (t *Term) tellDeleted() {
	graves := t.history.untold()
	if len(graves) == 0 {
		return
	}
	snap := t.Store.Snapshot()
	for _, g := range graves {
		waits := map[sheaf.NodeID]bool{}
		t.history.told(g, waits)
		for n := range snap.Nodes() {
			if n.Status == sheaf.NodeReady && t.history.tell(g, n.ID) && !t.hub.DeleteOutputs(n.ID, g.run, g.unpublished) {
				t.history.confirmed(n.ID, []string{string(g.run)})
			}
		}
		for _, number := range g.regions { // they must confirm, however long that takes
			if n := snap.NodeByNumber(number); n != nil && t.history.tell(g, n.ID) {
				t.hub.DeleteOutputs(n.ID, g.run, "")
			}
		}
	}
}

// tellRegion repeats the deletions that a region has not confirmed, after it was away.
func (t *Term) tellRegion(region sheaf.NodeID) {
	for _, g := range t.history.unconfirmed(region) {
		t.hub.DeleteOutputs(region, g.run, "")
	}
}

// Deleted implements rpc.Observer.
func (t *Term) Deleted(node sheaf.NodeID, runs []string) {
	t.history.confirmed(node, runs)
	poke(t.reap)
}

// keepOutputs has outputs made again that a merge needs and that lie only on nodes that have been gone for too long.
func (t *Term) keepOutputs(ctx context.Context) error {
	return t.again(ctx, "cannot make lost outputs again", t.outputs, t.remake)
}

func (t *Term) remake(ctx context.Context) (next time.Duration, err error) {
	snap := t.Store.Snapshot()
	now := t.clock.nowMs()
	for r := range snap.LiveRuns() {
		if r.Status != sheaf.RunMerging && r.Status != sheaf.RunReducing || r.Merge.Done || r.Result.Publishing || r.Partitions == nil {
			continue
		}
		err := t.remakeReused(ctx, snap, r, func(n *state.Node) bool {
			left := t.OutputsGrace - time.Duration(now-n.LostMs)*time.Millisecond
			if left > 0 {
				next = scheduler.Sooner(next, left)
			}
			return left > 0
		})
		if err != nil {
			return 0, err
		}
		left, err := t.remakeRemote(ctx, snap, r, t.OutputsGrace)
		if err != nil {
			return 0, err
		}
		next = scheduler.Sooner(next, left)
		holds := r.NodeCounts()
		if r.Reduce.Done { // no partition's count includes it
			holds = append(slices.Clone(holds), table.NodeCount{Node: r.Reduce.Node, Committed: 1})
		}
		for _, c := range holds {
			n := snap.NodeByNumber(c.Node)
			if c.Committed == 0 || n != nil && n.Status != sheaf.NodeDown {
				continue
			}
			why := "its node was forgotten"
			if n != nil {
				if left := t.OutputsGrace - time.Duration(now-n.LostMs)*time.Millisecond; left > 0 {
					next = scheduler.Sooner(next, left)
					continue
				}
				why = "node " + string(n.ID) + " is gone"
			}
			if err := t.invalidate(ctx, r, c.Node, why); err != nil {
				return 0, err
			}
		}
	}
	return next, nil
}

// invalidate gives up all outputs that a run has committed on a node, in as many commands as necessary.
func (t *Term) invalidate(ctx context.Context, r *state.Run, node uint32, why string) error {
	e := &wire.Executions{Run: string(r.ID), Generation: r.Generation}
	flush := func() error {
		if len(e.First) == 0 {
			return nil
		}
		c := &fsm.Command{Body: &fsm.Command_InvalidateOutput{InvalidateOutput: &fsm.InvalidateOutput{Outputs: e, Reason: why}}}
		e = &wire.Executions{Run: string(r.ID), Generation: r.Generation}
		_, err := t.propose(ctx, c)
		if class := sheaf.ClassOf(err); err != nil && (class == sheaf.Conflict || class == sheaf.NotFound) {
			return nil // sealed or gone meanwhile
		}
		return err
	}
	if r.Reduce.Done && r.Reduce.Node == node && r.Partitions.OnNode(node).Committed == 0 {
		state.AppendExecution(e, r.Partitions.Len(), r.Reduce.Attempt)
	} // else it is made again with the others
	for p, row := range r.Partitions.RowsOn(sheaf.PartitionSucceeded, node) {
		state.AppendExecution(e, p, row.Attempt)
		if len(e.First) == rangesAtOnce {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}
