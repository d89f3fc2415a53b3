package leader

import (
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader/broker"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// follow triggers the work that an applied command requires: evaluations of the runs it touched, the end of
// executions that it made invalid, deadlines. This server is the log's only writer while it leads, so it is enough to
// look at its commands, and nothing polls the state.
//
// live holds the runs that were live before a command that may end any of them.
func (t *Term) follow(c *fsm.Command, reply fsm.Reply, live []sheaf.RunID) {
	if reply.Err != nil {
		return
	}
	defer t.drains.poke()
	if t.Shares != nil {
		defer t.Shares.Changed()
	}
	t.noteKeep(c)
	snap := t.Store.Snapshot()
	for _, id := range live {
		if r := snap.Run(id); r == nil || r.Status.Terminal() {
			t.runChanged(id)
		}
	}
	for _, id := range reply.Freed {
		t.runChanged(id)
	}
	switch b := c.Body.(type) {
	case *fsm.Command_RegisterJob:
		t.runChanged(sheaf.RunID(b.RegisterJob.Run))
	case *fsm.Command_StartStanding:
		if b.StartStanding.Run != "" {
			t.runChanged(sheaf.RunID(b.StartStanding.Run))
		}
	case *fsm.Command_WriteStanding:
		t.triggers.changed(snap, b.WriteStanding.Namespace, b.WriteStanding.Name)
	case *fsm.Command_CommitPartitions:
		var seen []string
		for _, r := range b.CommitPartitions.Results {
			if !slices.Contains(seen, r.Run) {
				seen = append(seen, r.Run)
				t.runChanged(sheaf.RunID(r.Run))
			}
		}
	case *fsm.Command_PutChunk:
		if reply.Sealed && b.PutChunk.Chunk.GetSplitAttempt() == state.RowsAttempt {
			t.runChanged(sheaf.RunID(b.PutChunk.Chunk.Run))
		}
	case *fsm.Command_SealManifest:
		t.runChanged(sheaf.RunID(b.SealManifest.Seal.GetRun()))
	case *fsm.Command_SealResult:
		t.runChanged(sheaf.RunID(b.SealResult.Request.GetRun()))
	case *fsm.Command_ChangeRun:
		id := sheaf.RunID(b.ChangeRun.Run)
		t.hub.RunChanged(id)
		t.runChanged(id)
		t.back.add(id)
	case *fsm.Command_RetryRun:
		t.runChanged(sheaf.RunID(b.RetryRun.Run))
		t.gaveUp(sheaf.RunID(b.RetryRun.Run))
	case *fsm.Command_InvalidateOutput:
		t.runChanged(sheaf.RunID(b.InvalidateOutput.Outputs.GetRun()))
		t.gaveUp(sheaf.RunID(b.InvalidateOutput.Outputs.GetRun()))
	case *fsm.Command_AdoptOutputs:
		t.runChanged(sheaf.RunID(b.AdoptOutputs.Run))
	case *fsm.Command_ChangeShare:
		t.runChanged(sheaf.RunID(b.ChangeShare.Run))
		t.hub.CheckKills()
	case *fsm.Command_RegionSilent:
		t.runChanged(sheaf.RunID(b.RegionSilent.Run))
		t.hub.CheckKills()
	case *fsm.Command_RemoveRegion:
		t.history.gone(sheaf.RegionNode(b.RemoveRegion.Region))
		for stone := range snap.Tombstones() {
			t.history.bury(stone)
		}
		t.nodesChanged()
		t.hub.CheckKills()
		poke(t.reap)
	case *fsm.Command_NoteConflict:
		t.runChanged(sheaf.RunID(b.NoteConflict.Run))
	case *fsm.Command_NodePrepareFailed:
		if !b.NodePrepareFailed.Invalid {
			t.track.unprepared(sheaf.RunID(b.NodePrepareFailed.Run), sheaf.NodeID(b.NodePrepareFailed.Node), time.Now())
			poke(t.blames)
		}
		t.runChanged(sheaf.RunID(b.NodePrepareFailed.Run))
	case *fsm.Command_CancelRun:
		t.runChanged(sheaf.RunID(b.CancelRun.Run))
	case *fsm.Command_DeleteRun:
		for _, id := range append([]string{b.DeleteRun.Run}, b.DeleteRun.More...) {
			if stone := snap.Tombstone(sheaf.RunID(id)); stone != nil {
				t.history.bury(stone)
				t.runChanged(stone.Run)
			}
		}
	case *fsm.Command_WriteNamespace:
		if b.WriteNamespace.Delete { // its finished runs were deleted with it
			for stone := range snap.Tombstones() {
				t.history.bury(stone)
			}
			poke(t.reap)
		}
	case *fsm.Command_Release:
		if b.Release.Reconciled {
			if len(b.Release.Lost) > 0 {
				t.track.gone(sheaf.NodeID(b.Release.Node), time.Now())
				poke(t.blames)
			}
			t.nodesChanged()
		}
		for _, list := range [][]*wire.Executions{b.Release.Free, b.Release.Lost} {
			for _, e := range list {
				t.runChanged(sheaf.RunID(e.Run))
			}
		}
	case *fsm.Command_ApplyPlan:
		for _, p := range b.ApplyPlan.Placements {
			if p.Backup {
				if r := snap.Run(sheaf.RunID(p.Run)); r != nil {
					t.tails.fewer(r)
				}
			}
			if r := t.Store.Snapshot().Run(sheaf.RunID(p.Run)); r != nil {
				t.noteDeadline(r)
			}
		}
	case *fsm.Command_ChangeNode:
		if b.ChangeNode.GetTell() != nil {
			return
		}
		t.nodesChanged()
		poke(t.drains.wake)
	case *fsm.Command_RegisterNode, *fsm.Command_SetNodeEligibility, *fsm.Command_NodeLost, *fsm.Command_AdvanceTime:
		t.nodesChanged()
	}
}

// mayEndAny returns the live runs if a command may end some of them without naming them.
func (t *Term) mayEndAny(c *fsm.Command) []sheaf.RunID {
	switch c.Body.(type) {
	case *fsm.Command_AdvanceTime, *fsm.Command_NodeLost, *fsm.Command_RemoveRegion:
	default:
		return nil
	}
	var live []sheaf.RunID
	for r := range t.Store.Snapshot().LiveRuns() {
		live = append(live, r.ID)
	}
	return live
}

// runChanged triggers the work that the current state of a run requires.
func (t *Term) runChanged(id sheaf.RunID) {
	r := t.Store.Snapshot().Run(id)
	if r == nil {
		t.broker.Forget(id)
		t.tails.forget(id)
		t.track.forget(id)
		t.hub.CheckKills()
		poke(t.reap)
		return
	}
	t.look(r)
}

// nodesChanged looks at every live run again, since other runs may be placeable now.
func (t *Term) nodesChanged() {
	for r := range t.Store.Snapshot().LiveRuns() {
		t.look(r)
	}
	poke(t.outputs)
	if t.Shares != nil {
		t.Shares.NodesChanged()
	}
}

func (t *Term) look(r *state.Run) {
	if r.Spread != nil && r.Job.Split != nil {
		poke(t.listings.wake)
	}
	t.conflicts.changed(r)
	if r.Status.Terminal() {
		t.triggers.ended(r)
		t.history.add(r)
		t.tails.forget(r.ID)
		t.broker.Forget(r.ID)
		t.track.forget(r.ID)
		t.hub.RunOver(r.ID)
		poke(t.reap)
		return
	}
	t.history.again(r.ID)
	t.noteSilence(r)
	if t.tails.fewer(r) || r.Stopping() {
		t.hub.CheckKills()
	}
	if r.Status == sheaf.RunMerging || r.Status == sheaf.RunReducing {
		poke(t.outputs)
	}
	if r.Reuse.Waits {
		poke(t.compares)
	}
	t.noteDeadline(r)
	need := r.Need(t.clock.nowMs())
	share := shareOf(r)
	if need.Split || need.Merge || need.Reduce || need.Ready > 0 {
		t.broker.Enqueue(r.ID, share)
	} else if need.NextMs > 0 {
		t.broker.EnqueueAfter(r.ID, share, t.clock.until(need.NextMs))
	}
	if need.Ready == 0 && r.UnderWay() > 0 {
		t.tails.add(r)
	}
}

func shareOf(r *state.Run) broker.Share {
	return broker.Share{Namespace: r.Job.Namespace, Priority: r.Priority()}
}

// noteDeadline wakes keepTime if a run's deadline is the next one.
func (t *Term) noteDeadline(r *state.Run) {
	if r.DeadlineMs == 0 || r.Stopping() {
		return
	}
	for {
		next := t.nextDeadline.Load()
		if next != 0 && next <= r.DeadlineMs {
			return
		}
		if t.nextDeadline.CompareAndSwap(next, r.DeadlineMs) {
			poke(t.deadlines)
			return
		}
	}
}

// poke wakes a loop that waits on a channel of size 1.
func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
