package simtest

import (
	"maps"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader/copier"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// hasCopies reports whether this seed keeps two copies of results.
func (w *world) hasCopies() bool { return w.hasPools() && w.maxLevel >= level.Copies }

// copyLoop is the shell around the real core of the copier. Like the real one, it plans only after an event or when the core asks for it.
type copyLoop struct {
	*leader
	core     *copier.Core
	dueMs    int64                 // w.now of the next plan; 0 for none
	troubled map[sheaf.NodeID]bool // have given this term a reason to avoid them
}

func newCopyLoop(l *leader) *copyLoop {
	k := &copyLoop{leader: l, troubled: map[sheaf.NodeID]bool{}}
	k.core = copier.NewCore(k, graceMs, uint64(l.startMs)<<20)
	k.wake(1)
	return k
}

// Condition implements [copier.Cluster].
func (k *copyLoop) Condition(n *state.Node) (bool, string) { return k.streamOf(n.ID) != nil, "" }

// HeardMs implements [copier.Cluster].
func (k *copyLoop) HeardMs(n sheaf.NodeID) int64 { return k.nowMs() - k.w.now + k.lastContact[n] }

// NeededRuns implements [copier.Cluster].
func (k *copyLoop) NeededRuns(*state.Snapshot) func(*state.Run) bool {
	return func(*state.Run) bool { return false }
}

// wake plans in d ms at the latest.
func (k *copyLoop) wake(d int64) {
	due := k.w.now + d
	if !k.w.hasCopies() || k.dueMs != 0 && k.dueMs <= due {
		return
	}
	k.dueMs = due
	k.w.after(d, func() {
		if k.alive && k.dueMs == due {
			k.dueMs = 0
			k.plan()
		}
	})
}

// follow tells the core as much about a command as a real leader does.
func (k *copyLoop) follow(c *fsm.Command, reply fsm.Reply, before *state.Snapshot) {
	e, snap := c.Effects(), k.w.snap()
	changed := slices.Concat(e.Runs, e.Deleted, reply.Freed)
	for old := range before.LiveRuns() {
		r := snap.Run(old.ID)
		if e.EndsAnyRun && (r == nil || r.Status.Terminal()) || slices.Contains(old.Reuse.Producers, e.Invalidated) {
			changed = append(changed, old.ID)
		}
	}
	for _, id := range changed {
		k.core.RunChanged(id)
		k.wake(5)
	}
	if e.Nodes || e.Level {
		k.core.NodesChanged()
		k.wake(5)
	}
}

func (k *copyLoop) plan() {
	w, snap := k.w, k.w.snap()
	plan := k.core.Plan(snap, k.nowMs())
	for _, o := range plan.Orders {
		s, r := k.streamOf(o.To.ID), snap.Run(sheaf.RunID(o.Fetch.Outputs.Run))
		if s == nil {
			k.core.Disconnected(o.To.ID)
			k.wake(5)
			continue
		}
		s.down(func(c *client) { c.fetch(r, o.Fetch, w.client(o.From.ID)) })
	}
	for _, s := range plan.Steps {
		k.carryOut(s)
	}
	if plan.NextMs != 0 {
		k.wake(max(plan.NextMs-k.nowMs(), 1))
	}
}

func (k *copyLoop) fetched(node, from sheaf.NodeID, reply *wire.Fetched) {
	if reply.Error != "" {
		k.troubled[node] = true
	}
	if reply.Unreadable != nil || reply.UnreadableResult {
		k.troubled[from] = true
	}
	k.core.Fetched(k.w.snap(), node, reply, k.nowMs())
	k.wake(5)
}

// carryOut has the checks of a step confirmed, proposes its command, and sends its eviction. Each of these may be late.
func (k *copyLoop) carryOut(s *copier.Step) {
	w, r, beganMs := k.w, k.w.snap().Run(s.Run), k.w.now
	change, _ := s.Command.(*fsm.ChangeCopies)
	delay := w.latency()
	switch {
	case change == nil && !w.faultsStopped && !w.chance(4): // a retry overtakes the eviction
		delay = w.between(1, 4000)
		w.after(w.between(0, 300), func() { w.user.propose(fsm.NewCommand(&fsm.RetryRun{Run: string(s.Run)})) })
	case change.GetDrop() != "" && change.Add == "":
		k.troubled[sheaf.NodeID(change.Drop)] = true
	case change.GetWaive() != "":
		k.checkWaiver(r, change.Waive)
	}
	finish := func(isConfirmed bool) {
		w.after(delay, func() {
			if !k.alive {
				return
			}
			node, shed := k.core.Finished(w.snap(), s, isConfirmed, k.nowMs())
			if to := k.streamOf(node); shed != nil && to != nil {
				to.down(func(c *client) { c.shed(r, shed) })
			}
			k.wake(5)
		})
	}
	w.after(w.latency(), func() {
		switch {
		case !k.alive:
		case !k.confirm(r, s):
			finish(false)
		case s.Command == nil:
			finish(true)
		default:
			w.oracle.checkDrop(r, change, beganMs)
			k.propose(fsm.NewCommand(s.Command), func(reply fsm.Reply) { finish(reply.Err == nil) })
		}
	})
}

// confirm reports whether the nodes can be reached, and have all that a step relies on.
func (k *copyLoop) confirm(r *state.Run, s *copier.Step) bool {
	for _, node := range slices.Sorted(maps.Keys(s.Checks)) {
		c := k.w.client(node)
		if !c.alive || c.partitioned {
			return false
		}
		for _, e := range s.Checks[node] {
			if m := c.findMissing(r, e); m != nil {
				k.missing(node, m)
				return false
			}
		}
	}
	return true
}

// checkOutputs asks a node whose disk was replaced for all that the log places there.
func (k *copyLoop) checkOutputs(s *stream) {
	snap := k.w.snap()
	for r := range snap.Runs() {
		var list []*wire.Expected
		for h := range r.HoldingsOn(snap.Node(s.node).Number, false) {
			list = state.AppendExpected(list, h)
		}
		for _, e := range list {
			s.down(func(c *client) {
				if m := c.findMissing(r, e); m != nil {
					s.up(func(*leader) { k.missing(s.node, m) })
				}
			})
		}
	}
}

// missing drops a holder that lacks outputs. If it is the last, they are lost.
func (k *copyLoop) missing(node sheaf.NodeID, m *wire.Lacking) {
	drop := &fsm.ChangeCopies{Outputs: m.Outputs, MergeAttempt: m.MergeAttempt, Drop: string(node), IsMissing: true}
	k.propose(fsm.NewCommand(drop), func(reply fsm.Reply) {
		if reply.Err != nil {
			return
		}
		snap, lost := k.w.snap(), &wire.Executions{Run: m.Outputs.Run}
		for h := range snap.Run(sheaf.RunID(lost.Run)).HoldingsOn(snap.Node(node).Number, false) {
			if x := nameOf(h); names(m.Outputs, x) {
				lost.Add(h.Partition, x.attempt)
			} else if h.Partition == state.MergedManifest && x.attempt == m.MergeAttempt {
				k.w.oracle.lostManifests[x] = true
			}
		}
		if len(lost.First) > 0 {
			k.propose(fsm.NewCommand(&fsm.InvalidateOutput{Outputs: lost, Reason: "gone", Note: true}), nil)
		}
	})
}

// endDrains ends the drains of the nodes that are empty.
func (k *copyLoop) endDrains(snap *state.Snapshot) {
	for n := range snap.Nodes() {
		if !k.w.hasCopies() || n.Drain == nil || n.Drain.Done != nil {
			continue
		}
		if running, outputs := snap.Remaining(n); running+outputs == 0 && !k.core.Drainage(snap, n, k.nowMs()).HasMore {
			k.propose(fsm.NewCommand(
				&fsm.ChangeNode{Node: string(n.ID), Change: &fsm.ChangeNode_EndDrain_{EndDrain: &fsm.ChangeNode_EndDrain{}}}), nil)
		}
	}
}

// seal proposes a seal once the run has its copies. Until then the node has to repeat its request.
func (l *leader) seal(req *wire.SealResultRequest, reply func(fsm.Reply)) {
	if command := l.copies.core.Seal(l.w.snap(), req); command != nil {
		l.propose(fsm.NewCommand(command), reply)
		return
	}
	l.copies.wake(1)
	reply(fsm.Reply{Verdict: wire.Verdict_VERDICT_RESEND})
}
