package state

import (
	"iter"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// Protection tells which results would not survive the loss of a client. Like [Origins], it is valid only until runs or nodes change,
// and only for one goroutine.
type Protection struct {
	*Origins
	view *view
}

// Protection returns the protection as of the snapshot.
func (s *Snapshot) Protection() Protection { return Protection{s.Origins(), &s.view} }

// Protection returns the protection with the present nodes. It sees the producers of reused outputs as they were before this entry.
func (t *Txn) Protection() Protection { return Protection{t.Origins(), &t.view} }

// KeepsTwo reports whether the results of a run get a second copy where that is possible.
func (v *view) KeepsTwo(r *Run) bool { return v.Level() >= level.Copies && r.Job.Copies != 1 }

// KeepsTwo is that of the state which p describes.
func (p Protection) KeepsTwo(r *Run) bool { return p.view.KeepsTwo(r) }

// HasTwo is that of the state which p describes.
func (p Protection) HasTwo(meets func(*Node) bool) bool { return p.view.HasTwo(meets) }

// Nodes yields the nodes of the state which p describes.
func (p Protection) Nodes() iter.Seq[*Node] { return p.view.allNodes() }

// HasTwo reports whether at least two nodes meet a condition.
func (v *view) HasTwo(meets func(*Node) bool) bool {
	found := 0
	for n := range v.allNodes() {
		if meets(n) {
			if found++; found == 2 {
				return true
			}
		}
	}
	return false
}

// IsLasting reports whether the node is a client of this region that keeps what it stores.
func (n *Node) IsLasting() bool { return n.Transient == nil && n.Remote == "" }

// IsRemoved reports whether a node is down, and its machine is no longer a member of the cluster.
func (v *view) IsRemoved(n *Node) bool {
	if n.Status != sheaf.NodeDown || !n.IsLasting() || v.Member(sheaf.MemberClient, n.Name) != nil {
		return false
	}
	for m := range scan[*Member](v, tableMembers, byID, nil) {
		if m.Role == sheaf.MemberServer { // otherwise the cluster has a CA of its own, and no members
			return true
		}
	}
	return false
}

// IsCopying reports whether a run without a merge has nothing left but to wait for its copies.
func (r *Run) IsCopying() bool { return r.Status == sheaf.RunMerging && r.Merge.Done }

// IsExposed reports whether something lacks two ready holders. What another region stores is that region's concern.
func (p Protection) IsExposed(h table.Holders) bool {
	n := p.node(h.Node)
	if n != nil && n.Remote != "" {
		return false
	}
	other := p.node(h.Copy)
	return n == nil || other == nil || !n.CanHold() || !other.CanHold()
}

// Exposure returns the search for the exposed outputs of a run.
func (p Protection) Exposure(r *Run) table.Search {
	s, _ := p.exposure(r)
	return s
}

// exposure also returns how many partitions have only one holder.
func (p Protection) exposure(r *Run) (s table.Search, single int) {
	s = table.Search{Match: p.IsExposed, SkipsCopied: true}
	for _, c := range r.NodeCounts() {
		n := p.node(c.Node)
		if c.Committed+c.Copies == 0 || n != nil && n.Remote != "" {
			continue
		}
		single += int(c.Committed) - int(c.Copies)
		s.SkipsCopied = s.SkipsCopied && n != nil && n.CanHold()
	}
	s.SkipsSucceeded = s.SkipsCopied && single == 0
	return s, single
}

// CountExposed returns how many outputs of a run itself, with its manifest, are exposed and can still be read.
func (p Protection) CountExposed(r *Run) (count int) {
	s, single := p.exposure(r)
	if s.SkipsCopied && len(r.Lost) == 0 {
		count, s.SkipsSucceeded = single, true
	}
	s.Match = p.IsAtRisk
	for range r.Holdings(s) {
		count++
	}
	return count
}

// IsAtRisk reports whether something is exposed, and can still be read.
func (p Protection) IsAtRisk(h table.Holders) bool {
	n := p.node(h.Node)
	return n != nil && n.Status == sheaf.NodeReady && p.IsExposed(h)
}

// ExposedReused yields the outputs that a run reuses, that should have two copies, and whose holders match. Those must be exposed.
func (p Protection) ExposedReused(r *Run, match func(producer *Run, h table.Holders) bool) iter.Seq[Holding] {
	return p.ReusedHoldings(r, func(producer *Run) (table.Search, bool) {
		s := p.Exposure(producer)
		s.Match = func(h table.Holders) bool { return match(producer, h) }
		return s, !s.SkipsSucceeded && p.view.KeepsTwo(producer)
	})
}

// IsProtected reports whether nothing that a run needs is exposed.
func (p Protection) IsProtected(r *Run) bool {
	for range r.Holdings(p.Exposure(r)) {
		return false
	}
	for range p.ExposedReused(r, func(_ *Run, h table.Holders) bool { return p.IsExposed(h) }) {
		return false
	}
	return true
}

// IsHolderDown reports whether a run has outputs of which no holder is ready.
func (p Protection) IsHolderDown(r *Run) bool {
	isDown := func(number uint32) bool {
		n := p.node(number)
		return n == nil || n.Status == sheaf.NodeDown
	}
	for range p.unreachableReused(r) {
		return true
	}
	return r.Reduce.Done && isDown(r.Reduce.Node) ||
		slices.ContainsFunc(r.NodeCounts(), func(c table.NodeCount) bool { return c.Committed > 0 && isDown(c.Node) })
}

// WouldSucceed reports whether a run whose partitions have ended succeeds once it is merged.
func (r *Run) WouldSucceed() bool {
	return r.Stop == StopNone && r.Reduce.Error == "" && !r.FailsWith(r.Counts())
}

// OnlyCopies returns how many outputs and results have a holder on a node that is down, and none on a node that is up.
func (v *view) OnlyCopies(n *Node) (count int) {
	for r := range scan[*Run](v, tableRuns, byID, nil) {
		count += r.OutputsOn(n.Number)
		if r.CopiesOn(n.Number) == 0 {
			continue
		}
		count += len(slices.Collect(r.Holdings(table.Search{Match: func(h table.Holders) bool {
			other := v.NodeByNumber(h.Node)
			return h.Copy == n.Number && (other == nil || other.Status != sheaf.NodeReady)
		}})))
	}
	return count
}
