package fsm

import (
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// sealGrace is how long a merge may still take after the timeout of its run has ended the wait for copies.
const sealGrace = time.Minute

// changeCopies adds and drops holders, and ends a run that has only waited for that.
func (s *step) changeCopies(c *ChangeCopies) error {
	o := c.Outputs
	if o == nil || !o.IsEven() {
		return sheaf.Invalid.New("no outputs are named")
	}
	r, add, drop := s.Run(sheaf.RunID(o.Run)), s.Node(sheaf.NodeID(c.Add)), s.Node(sheaf.NodeID(c.Drop))
	switch {
	case s.Level() < level.Copies:
		return sheaf.Conflict.Errorf("copies need level %d of the log, and it is at level %d", level.Copies, s.Level())
	case r == nil:
		return s.runNotFound(o.Run)
	case r.Partitions == nil:
		return sheaf.Conflict.Errorf("run %s has no partitions yet", o.Run)
	case c.Add != "" && !isHolderIn(add, c.AddSession):
		return sheaf.Conflict.Errorf("session %d of node %s is over", c.AddSession, c.Add)
	case c.AreCheckpoints && (add == nil || drop == nil):
		return sheaf.Conflict.New("a checkpoint moves between two known nodes")
	}
	change := holderChange{step: s, add: number(add), drop: number(drop), isMissing: c.IsMissing}
	if r.Result.Sealed && r.Result.Attempt == c.MergeAttempt {
		change.apply(r, state.MergedManifest, table.Holders{Node: r.Result.Node, Copy: r.Result.Copy})
	}
	t := r.Table()
	for i, first := range o.First {
		end, attempt := int(first)+int(o.Count[i]), o.Attempt[i]
		for p := int(first); p < min(end, t.Len()) && attempt > 0; p++ {
			switch row := t.Row(p); {
			case c.AreCheckpoints:
				s.moveCheckpoint(r, p, attempt, drop, add)
			case row.Attempt == attempt && (row.State == sheaf.PartitionSucceeded || row.State == sheaf.PartitionFailed):
				change.apply(r, p, row.Holders())
			}
		}
		if r.IsReduce(end-1) && r.Reduce.Done && r.Reduce.Attempt == attempt {
			change.apply(r, end-1, state.Holding{Run: r.Run, Partition: end - 1}.Holders())
		}
	}
	if c.Waive != "" && c.Generation == r.Generation && !r.Status.Terminal() {
		r.Change().OneCopy = truncate(c.Waive, maxMessage)
	} else if r.OneCopy != "" && add != nil && s.Protection().IsProtected(r.Current()) {
		r.Change().OneCopy = ""
	}
	if r.IsCopying() {
		s.conclude(r)
	}
	return nil
}

// isHolderIn reports whether a node, which may be nil, can store what it has synced in a session.
func isHolderIn(n *state.Node, session uint64) bool {
	return n != nil && n.CanHold() && n.Session == session
}

func number(n *state.Node) uint32 {
	if n == nil {
		return 0
	}
	return n.Number
}

// holderChange is what a ChangeCopies does to each of its outputs. A node may be 0.
type holderChange struct {
	*step
	add, drop uint32
	isMissing bool

	from, to table.Holders // of the last output, which the next mostly shares
}

func (c *holderChange) apply(r *state.RunTxn, partition int, h table.Holders) {
	if h != c.from {
		c.from, c.to = h, c.changed(h)
	}
	if c.to != h {
		r.SetHolders(partition, c.to)
		c.reply.Moved++
	}
}

func (c *holderChange) changed(h table.Holders) table.Holders {
	if n := c.NodeByNumber(h.Node); h.Node == 0 || n != nil && !n.IsLasting() {
		return h
	}
	if c.add != 0 && !h.Has(c.add) {
		switch {
		case h.Copy == 0:
		case h.Has(c.drop) && c.isReady(h.Other(c.drop)):
			h = h.Without(c.drop)
		case !c.isReady(h.Copy):
			h = h.Without(h.Copy)
		default:
			return h // the new copy is surplus
		}
		h.Copy = c.add
	}
	if other := h.Other(c.drop); h.Has(c.drop) && (c.isReady(other) || c.isMissing && c.NodeByNumber(other) != nil) {
		h = h.Without(c.drop)
	}
	if c.needsSwap(h) {
		return h.Swapped()
	}
	return h
}

func (s *step) isReady(node uint32) bool {
	n := s.NodeByNumber(node)
	return n != nil && n.Status == sheaf.NodeReady
}

// needsSwap reports whether only the second holder can be read from.
func (s *step) needsSwap(h table.Holders) bool {
	return h.Copy != 0 && !s.isReady(h.Node) && s.isReady(h.Copy)
}

// swapHolders follows the loss or the return of a node, so that each Node is ready if it can be. No later entry sees a false loss.
func (s *step) swapHolders(n *state.Node) {
	if s.Level() < level.Copies || !n.IsLasting() {
		return
	}
	for _, old := range slices.Collect(s.Runs()) {
		var r *state.RunTxn
		if !old.IsHeldOn(n.Number) && old.Counts().Failed == 0 {
			continue
		}
		for h := range old.Holdings(table.Search{Match: s.needsSwap, WithFailed: true}) {
			if r == nil {
				r = s.Run(old.ID)
			}
			r.SetHolders(h.Partition, h.Holders().Swapped())
		}
	}
}

// IsExempt reports whether a run need not wait for copies, because its files go elsewhere before it ends.
func IsExempt(p state.Protection, r *state.Run) bool {
	if _, isDelivered := delivery.ForJob(r.Job); isDelivered {
		return true
	}
	publish := r.Job.Publish
	if publish == nil || publish.Direct || publish.IsSelective() || r.Result.Superseded {
		return false
	}
	for n := range p.Nodes() {
		if s, ok := match.Destination(&n.Node, publish.To, r.Job.Namespace); ok && s.Scheme == "file" && !s.Shared {
			return false
		}
	}
	return true
}

// NeedsCopies reports whether a run may succeed only with two copies of everything.
func NeedsCopies(p state.Protection, r *state.Run) bool {
	return p.KeepsTwo(r) && r.OneCopy == "" && p.HasTwo((*state.Node).CanHold) && !IsExempt(p, r)
}

// AwaitsCopies reports whether a run must not succeed yet.
func AwaitsCopies(p state.Protection, r *state.Run) bool {
	return NeedsCopies(p, r) && !p.IsProtected(r)
}

// AwaitsHolder reports whether a run that would have had copies has outputs of which no holder is ready.
func AwaitsHolder(p state.Protection, r *state.Run) bool {
	return p.KeepsTwo(r) && !IsExempt(p, r) && p.IsHolderDown(r)
}

// awaitCopies lets a run without a merge wait for its copies, and reports whether it has to.
func (s *step) awaitCopies(r *state.RunTxn) bool {
	if r.Result.Sealed { // the seal has waited
		return false
	}
	isWaiting := AwaitsCopies(s.Protection(), r.Current())
	if isWaiting != r.IsCopying() {
		row := r.Change()
		row.Status, row.Merge.Done = sheaf.RunMerging, isWaiting
	}
	return isWaiting
}

// MaySeal reports whether the outputs of a run allow its seal, apart from the copy of the merged manifest. A merge that has read the list
// of an output must not make the run succeed after the only holder has died, even if no second copy is possible.
func MaySeal(p state.Protection, r *state.Run) bool {
	return !r.WouldSucceed() || !AwaitsCopies(p, r) && !AwaitsHolder(p, r)
}

// waiveAtTimeout ends the wait for copies of a run whose timeout has passed, and reports whether there was one.
func (s *step) waiveAtTimeout(r *state.RunTxn) bool {
	if r.Status != sheaf.RunMerging || !r.WouldSucceed() || !r.IsCopying() && !AwaitsCopies(s.Protection(), r.Current()) {
		return false
	}
	row := r.Change()
	row.OneCopy, row.DeadlineMs = "the run's timeout has ended the wait", s.TimeMs()+sealGrace.Milliseconds()
	if r.IsCopying() {
		s.conclude(r)
	}
	return true
}

// expireResults has finished runs give up their merged manifests. It skips runs that were retried or are being read.
func (s *step) expireResults(ids []string) {
	readers := s.Readers()
	for _, id := range ids {
		if r := s.Run(sheaf.RunID(id)); r != nil && r.Status.Terminal() && r.Result.Sealed && readers[r.ID] == "" {
			result := r.Result.Carryover()
			result.Expired = true
			r.Change().Result = result
		}
	}
}
