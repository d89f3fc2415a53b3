package state

import (
	"fmt"
	"slices"
	"sort"
)

// Spread distributes a run of this region, its home, over several regions. The home places partitions on a region like
// on a node; see [Node.Remote].
type Spread struct {
	Home string `json:"home"` // the name of this region in the federation
	// Parts covers all partitions, ascending. It is empty while their number is unknown.
	Parts []Part `json:"parts,omitempty"`
	// Silent lists the numbers of regions that get nothing until they reconnect, ascending: they were silent for longer than the job
	// allows.
	Silent []uint32 `json:"silent,omitempty"`
	// Removed lists the regions of the job that an operator has removed. An entry counts until a region of that name
	// registers again.
	Removed []string `json:"removed,omitempty"`
	// Failures has the failed attempts at partitions by region, from [level.Relative] on. The run's errors forget an attempt once its
	// partition has succeeded or failed elsewhere.
	Failures map[string]RegionFailures `json:"failures,omitempty"`

	// IsPrivate is set from [level.Shares] on: a region does not get the names of the files that only another one reads.
	IsPrivate bool `json:"private,omitempty"`

	// While inputs are being listed, Listed is the number of complete groups, Chunks the number of their chunks in the
	// manifest, and Writer the split attempt that wrote the latest chunk. Lister is the number of the node of this region
	// that has listed inputs. Only it may have their files.
	Listed uint32 `json:"listed,omitempty"`
	Chunks uint32 `json:"chunks,omitempty"`
	Writer uint32 `json:"writer,omitempty"`
	Lister uint32 `json:"lister,omitempty"`
}

// RegionFailures sums up the failed attempts of a run in one region.
type RegionFailures struct {
	Count int    `json:"count"`
	Last  string `json:"last"` // the message of the latest one
}

// Part is a range of partitions that the same regions may run.
type Part struct {
	First  uint32 `json:"first"`
	Count  uint32 `json:"count"`
	Region string `json:"region,omitempty"` // the region that runs it; "" means any region of the job
	Bound  bool   `json:"bound,omitempty"`  // only Region can read the inputs, so that no other region ever runs it
}

// PartAt returns the part with partition i.
func (s *Spread) PartAt(i int) *Part {
	index := sort.Search(len(s.Parts), func(k int) bool { return int(s.Parts[k].First)+int(s.Parts[k].Count) > i })
	return &s.Parts[index]
}

// NodeRegion returns the name of a node's region in the federation.
func (s *Spread) NodeRegion(n *Node) string {
	if n.Remote != "" {
		return n.Remote
	}
	return s.Home
}

// Excludes returns why no partition of the run may be placed on a node, or "".
func (r *Run) Excludes(n *Node) string {
	switch {
	case r.Spread == nil && n.Remote != "":
		return "the run belongs to one region"
	case r.Spread == nil:
		return ""
	case !r.ListsRegion(r.Spread.NodeRegion(n)):
		return "the job does not name region " + r.Spread.NodeRegion(n)
	case slices.Contains(r.Spread.Silent, n.Number):
		return "region " + n.Remote + " was silent for too long"
	}
	return ""
}

// ExcludesPartition returns why partition i may not be placed on a node that Excludes allows, or "".
func (r *Run) ExcludesPartition(i int, n *Node) string {
	if r.Spread == nil {
		return ""
	}
	if p := r.Spread.PartAt(i); p.Region != "" && p.Region != r.Spread.NodeRegion(n) {
		return fmt.Sprintf("partition %d is for region %s", i, p.Region)
	}
	return ""
}

// Regions returns the regions that have registered with this one, by ID.
func (v *view) Regions() []*Node {
	var all []*Node
	for n := range v.allNodes() {
		if n.Remote != "" {
			all = append(all, n)
		}
	}
	return all
}
