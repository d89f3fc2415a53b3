package leader

import (
	"time"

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
	e := c.Effects()
	if e.Adjusted != "" {
		t.hub.RunChanged(e.Adjusted)
		t.back.add(e.Adjusted)
	}
	if e.Restarted != "" {
		t.track.gone(e.Restarted, time.Now())
		poke(t.blames)
	}
	if x := e.PrepareFailed; x != nil {
		t.track.unprepared(sheaf.RunID(x.Run), sheaf.NodeID(x.Node), time.Now())
		poke(t.blames)
	}
	if x := e.Standing; x != nil {
		t.triggers.changed(snap, x.Namespace, x.Name)
	}
	if e.RemovedRegion != "" {
		t.history.gone(e.RemovedRegion)
	}
	if e.DeletesAnyRun {
		for stone := range snap.Tombstones() {
			t.history.bury(stone)
		}
		poke(t.reap)
	}
	for _, id := range e.Deleted {
		if stone := snap.Tombstone(id); stone != nil {
			t.history.bury(stone)
			t.runChanged(id)
		}
	}
	if e.Nodes {
		t.nodesChanged()
	}
	if reply.Sealed && e.RunIfSealed != "" {
		t.runChanged(e.RunIfSealed)
	}
	for _, id := range e.Runs {
		t.runChanged(id)
	}
	if e.Invalidated != "" {
		t.gaveUp(e.Invalidated)
	}
	for _, p := range e.Placements {
		if r := snap.Run(sheaf.RunID(p.Run)); r != nil {
			if p.Backup {
				t.tails.fewer(r)
			}
			t.noteDeadline(r)
		}
	}
	if e.Kills {
		t.hub.CheckKills()
	}
	if e.Drains {
		poke(t.drains.wake)
	}
}

// mayEndAny returns the live runs if a command may end some of them without naming them.
func (t *Term) mayEndAny(c *fsm.Command) []sheaf.RunID {
	if !c.Effects().EndsAnyRun {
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
