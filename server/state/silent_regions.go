package state

import (
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// NodeFinder finds the rows of nodes and regions. Snapshots and transactions implement it.
type NodeFinder interface {
	Node(sheaf.NodeID) *Node
}

// ListsRegion reports whether the job of a run over several regions lists a region.
func (r *Run) ListsRegion(region string) bool {
	return slices.ContainsFunc(r.Job.Multiregion.Regions, func(x sheaf.RegionCount) bool { return x.Name == region })
}

// Awaits reports whether a region has yet to list inputs of the run, or to finish partitions that are reserved for it.
// With "" it reports whether partitions that any region may run are unfinished.
func (r *Run) Awaits(region string) bool {
	if r.Partitions == nil {
		return region != "" && slices.Contains(r.Unlisted(), region)
	}
	return slices.ContainsFunc(r.Spread.Parts, func(p Part) bool { return p.Region == region && r.unfinishedIn(p) })
}

func (r *Run) unfinishedIn(p Part) bool {
	left := r.Partitions.Ranges(table.Set(sheaf.PartitionPending, sheaf.PartitionAssigned), int(p.First), 1)
	return len(left) > 0 && left[0].First < int(p.First+p.Count)
}

// HasFixedShare reports whether partitions are reserved for a region although others could run them.
func (r *Run) HasFixedShare(region string) bool {
	return r.Partitions != nil && slices.ContainsFunc(r.Spread.Parts, func(p Part) bool { return p.Region == region && !p.Bound })
}

// Holds reports whether a region has partitions of the run, or their outputs. n is its row.
func (r *Run) Holds(n *Node) bool {
	if r.Partitions == nil {
		return false
	}
	c := r.Partitions.OnNode(n.Number)
	return c.Assigned+c.Committed > 0
}

// LastResort reports whether partitions that any region may run are unfinished, and no other region is available.
func (r *Run) LastResort(nodes NodeFinder, region string) bool {
	return r.Awaits("") && !slices.ContainsFunc(r.Job.Multiregion.Regions, func(x sheaf.RegionCount) bool {
		n := nodes.Node(sheaf.RegionNode(x.Name))
		return x.Name == r.Spread.Home || x.Name != region && n != nil && r.Excludes(n) == "" && !r.PrepareExhausted(n.Number)
	})
}

// WasRemoved reports whether an operator has removed a region of the run.
func (r *Run) WasRemoved(nodes NodeFinder, region string) bool {
	return slices.Contains(r.Spread.Removed, region) && nodes.Node(sheaf.RegionNode(region)) == nil
}

// NoRegionLeft reports whether every region of the run was removed, or cannot prepare it.
func (r *Run) NoRegionLeft(nodes NodeFinder) bool {
	return !slices.ContainsFunc(r.Job.Multiregion.Regions, func(x sheaf.RegionCount) bool {
		n := nodes.Node(sheaf.RegionNode(x.Name))
		return !r.WasRemoved(nodes, x.Name) && (n == nil || !r.PrepareExhausted(n.Number))
	})
}

// WaitsIndefinitely reports whether the run waits for a silent region however long that takes.
func (r *Run) WaitsIndefinitely() bool {
	return r.Job.Multiregion.Unreachable == sheaf.UnreachableWait && r.Stop != StopTimeout
}

// SilenceMatters reports whether the command RegionSilent would change an unfinished run over several regions. The result depends on the
// state alone, so a leader finds every such run, no matter how it came to need the region.
func (s *Snapshot) SilenceMatters(r *Run, region string) bool {
	n := s.Node(sheaf.RegionNode(region))
	switch {
	case region == r.Spread.Home || r.Result.Publishing:
		return false
	case r.Partitions == nil && !r.Awaits(region): // the seal of the manifest shows whether the run needs the region
		return false
	case s.Level() < level.Recovery:
		return n != nil && !r.WaitsIndefinitely() && !r.Stopping() && r.Excludes(n) == ""
	case r.Stopping():
		return n != nil && !r.WaitsIndefinitely() && (r.OutputsOn(n.Number) > 0 || s.Origins().ReusesFrom(r, n.Number))
	case r.WasRemoved(s, region):
		return r.Awaits(region) || r.Awaits("") && r.NoRegionLeft(s)
	case r.WaitsIndefinitely():
		return false
	case n != nil && r.Excludes(n) == "":
		return true
	case r.Job.Multiregion.Unreachable == sheaf.UnreachableMove:
		return r.HasFixedShare(region)
	}
	return r.Awaits(region) || r.LastResort(s, region)
}
