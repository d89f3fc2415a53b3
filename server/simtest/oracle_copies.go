package simtest

import (
	"fmt"
	"iter"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// holdings returns the committed outputs of a run, with its manifest.
func holdings(r *state.Run) iter.Seq[state.Holding] {
	return r.Holdings(table.Search{Match: func(table.Holders) bool { return true }})
}

// needed returns the holdings of a run, and the outputs that it reuses from runs with two copies. A run without outputs repeats
// nothing, so it does without those that the log records as lost.
func needed(snap *state.Snapshot, r *state.Run) []state.Holding {
	list := slices.Collect(holdings(r))
	for i := range r.Partitions.In(sheaf.PartitionReused) {
		m, ok := snap.Origin(r, i)
		if ok && len(r.Job.Outputs) == 0 && m.Run.Lost.Contains(m.Partition) {
			continue
		}
		if ok && m.Row.State == sheaf.PartitionSucceeded && m.Run.Job.Copies != 1 {
			list = append(list, state.Holding{Run: m.Run, Partition: m.Partition})
		}
	}
	return list
}

func nameOf(h state.Holding) execution {
	attempt, _ := h.Content()
	return stored(h.Run, h.Partition, attempt)
}

// isIntact reports whether a node, which may be 0, has synced a holding.
func (w *world) isIntact(h state.Holding, node uint32) bool {
	_, digest := h.Content()
	return node != 0 && w.client(w.snap().NodeID(node)).has(nameOf(h), digest)
}

func canHold(n *state.Node) bool { return n != nil && n.CanHold() }

// checkCopies checks the holders after a command, and that only a user's command deletes a run.
func (o *oracle) checkCopies(c *fsm.Command, before, after *state.Snapshot) {
	for old := range before.Runs() {
		r := after.Run(old.ID)
		if r == nil && c.GetDeleteRun().GetRun() != string(old.ID) {
			o.w.fail("run %s is deleted, and nobody has asked for that", old.ID)
		}
		if r == nil || r.Partitions == nil || r == old && !c.Effects().Nodes {
			continue
		}
		o.checkHolders(after, r, "")
		isSeal := r.Result.Sealed && !old.Result.Sealed && r.WouldSucceed()
		if isSeal || !r.Result.Sealed && r.Status == sheaf.RunSucceeded && old.Status != r.Status {
			o.checkProtected(after, r)
		}
	}
}

// checkHolders checks that the holders of a run differ and last, that they have what the log says, and that the first is ready if one is.
func (o *oracle) checkHolders(snap *state.Snapshot, r *state.Run, when string) {
	w := o.w
	for h := range holdings(r) {
		x, first, second := nameOf(h), snap.NodeByNumber(h.Holders().Node), snap.NodeByNumber(h.Holders().Copy)
		for _, n := range []*state.Node{first, second} {
			if n != nil && !w.isIntact(h, n.Number) && !w.client(n.ID).lostOutputs[x] {
				w.fail("%sthe log places %v on %s, which has no synced copy", when, x, n.ID)
			}
			if n != nil && (!n.IsLasting() || n.Drain != nil && n.Drain.Done != nil) {
				w.fail("the log places %v on %s, which is transient or drained", x, n.ID)
			}
		}
		if first == nil || first == second || second != nil && first.Status != sheaf.NodeReady && second.Status == sheaf.NodeReady {
			w.fail("%v has the holders %+v: the same node twice, or only the second is ready", x, h.Holders())
		}
		if s := o.shadow(x.run, x.kind, x.partition); h.Partition != state.MergedManifest {
			s.holder, s.second = string(first.ID), string(snap.NodeID(h.Holders().Copy))
		}
	}
}

// checkProtected checks that a run succeeds with two holders of everything, unless it is exempt or waived, or there is no second client.
func (o *oracle) checkProtected(snap *state.Snapshot, r *state.Run) {
	isPublished := r.Job.Publish != nil && !r.Result.Superseded
	if snap.Level() < level.Copies || r.Job.Copies == 1 || isPublished || r.OneCopy != "" || !snap.HasTwo(canHold) {
		return
	}
	o.w.out.Protected++
	for _, h := range needed(snap, r) {
		x := h.Holders()
		first := snap.NodeByNumber(x.Node)
		isMerger := h.Partition == state.MergedManifest && first.Status == sheaf.NodeReady // its drain may have begun during the merge
		if !canHold(first) && !isMerger || !canHold(snap.NodeByNumber(x.Copy)) {
			o.w.fail("run %s succeeds without a waiver, and %v has the holders %+v", r.ID, nameOf(h), x)
		}
	}
}

// checkWaiver checks that something of a run has no source or no target that the leader could count on.
func (k *copyLoop) checkWaiver(r *state.Run, reason string) {
	snap := k.w.snap()
	k.w.out.Waived++
	var sources []uint32
	if r.Merge.Active {
		sources = append(sources, r.Merge.Node)
	}
	for _, h := range needed(snap, r) {
		if x := h.Holders(); !canHold(snap.NodeByNumber(x.Node)) || !canHold(snap.NodeByNumber(x.Copy)) {
			sources = append(sources, x.Node)
		}
	}
	for _, source := range sources {
		from := snap.NodeByNumber(source)
		if !canHold(from) || k.troubled[from.ID] || !slices.ContainsFunc(slices.Collect(snap.Nodes()), func(n *state.Node) bool {
			return n != from && n.CanHold() && n.Eligible && !k.troubled[n.ID] && k.streamOf(n.ID) != nil
		}) {
			return
		}
	}
	k.w.fail("the copies of %s are waived although all have a usable target: %s", r.ID, reason)
}

// checkDrop checks that a drop does not rely on a disk that was destroyed before its step began.
func (o *oracle) checkDrop(r *state.Run, c *fsm.ChangeCopies, beganMs int64) {
	if c.Drop == "" || c.Add != "" {
		return
	}
	w, snap := o.w, o.w.snap()
	for h := range holdings(r) {
		x, other := nameOf(h), h.Holders().Other(snap.Node(sheaf.NodeID(c.Drop)).Number)
		isNamed := names(c.Outputs, x) || x == stored(r, state.MergedManifest, c.MergeAttempt)
		if isNamed && !w.isIntact(h, other) && (other == 0 || w.client(snap.NodeID(other)).destroyedMs < beganMs) {
			w.fail("%s is to drop the last copy of %v", c.Drop, x)
		}
	}
}

// uncopied describes something that still exists and lacks a copy, or returns "".
func (w *world) uncopied() string {
	for r := range w.snap().Runs() {
		for h := range holdings(r) {
			x := h.Holders()
			if r.Job.Copies != 1 && w.isIntact(h, x.Node) != w.isIntact(h, x.Copy) && !w.oracle.lostManifests[nameOf(h)] {
				return fmt.Sprintf("%v has one copy, with the holders %+v", nameOf(h), x)
			}
		}
	}
	return ""
}

// loseOneDisk ends a simulation in which all is copied. Any one disk is destroyed: all stays readable, no task runs, and all is copied
// again. Then copying stops.
func (w *world) loseOneDisk() {
	var kept []state.Holding
	for r := range w.snap().Runs() {
		for h := range holdings(r) {
			if w.isIntact(h, h.Holders().Node) && w.isIntact(h, h.Holders().Copy) {
				kept = append(kept, h)
			}
		}
	}
	checkReadable := func() {
		for _, old := range kept {
			h := state.Holding{Run: w.snap().Run(old.Run.ID), Partition: old.Partition}
			if nameOf(h) != nameOf(old) || !w.isIntact(h, h.Holders().Node) {
				w.fail("%v cannot be read from %+v after the loss of one disk", nameOf(old), h.Holders())
			}
		}
	}
	c := w.randomClient()
	c.destroyDisk(leaseMs + w.between(2000, 2*graceMs))
	for !c.alive && w.snap().Node(c.id).Status == sheaf.NodeReady {
		w.step()
	}
	checkReadable()
	w.settle()
	checkReadable()
	for settledMs := w.now; w.now < settledMs+2000; w.step() {
		if w.copiedMs > settledMs {
			w.fail("copying goes on although everything has two holders")
		}
	}
}
