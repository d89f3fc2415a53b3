package sheaf

import (
	"slices"
	"strings"
)

// regionNodePrefix begins the IDs under which the home of a run lists other regions among its nodes.
const regionNodePrefix = "region."

// RegionNode returns the ID under which a region is listed among the nodes of a run.
func RegionNode(region string) NodeID { return NodeID(regionNodePrefix + region) }

// RegionOfNode returns the region that a node's ID represents, if any.
func RegionOfNode(id NodeID) (region string, ok bool) {
	return strings.CutPrefix(string(id), regionNodePrefix)
}

// IsRegionNode reports whether a node's ID represents a region.
func IsRegionNode(id NodeID) bool { return strings.HasPrefix(string(id), regionNodePrefix) }

// Multiregion distributes a run over regions of a federation.
type Multiregion struct {
	Regions     []RegionCount `json:"regions"`         // that run partitions
	Unreachable string        `json:"unreachable"`     // UnreachableFail, UnreachableWait, UnreachableMove or UnreachableSkip
	Grace       Duration      `json:"grace,omitempty"` // how long a region may be silent before Unreachable applies
}

// RegionCount is the share of a region.
type RegionCount struct {
	Name  string `json:"name"`            // in the federation
	Count int    `json:"count,omitempty"` // 0 in all of them: partitions go where there is capacity
}

// What happens to the share of a region that has been silent for longer than the grace.
const (
	UnreachableFail = "fail" // the run fails
	UnreachableWait = "wait" // the run waits for the region
	UnreachableMove = "move" // other regions run the partitions, if they can read the inputs
	UnreachableSkip = "skip" // the partitions count as failed
)

// HasShares reports whether the regions have fixed numbers of partitions.
func (m *Multiregion) HasShares() bool {
	for _, r := range m.Regions {
		if r.Count > 0 {
			return true
		}
	}
	return false
}

// ShareOf returns the job that a region runs as its share of a run with that many partitions. Each failure is final
// there, since the home region retries. The home also applies timeout, failure policy and parallelism, and merges. A job
// with a split keeps it: the home sends the list of files.
func (j *Job) ShareOf(region string, partitions int) *Job {
	share := *j
	share.Timeout, share.Reuse, share.Parallelism = 0, false, nil
	if j.Split == nil {
		share.Count = partitions
	}
	share.After, share.Reduce, share.Publish, share.Multiregion, share.Periodic, share.Trigger = nil, nil, nil, nil, nil, nil
	share.OnRequest, share.Administrator = false, false // regions trust no tokens of each other
	share.Keep, share.Notify = 0, nil
	share.Retry.Attempts = 1
	share.Failure = Failure{Tolerate: Threshold{Percent: 100}, KeepOutput: j.Failure.KeepOutput}
	for _, p := range j.Failure.OnExit {
		if p.Action == ActionIgnore {
			share.Failure.OnExit = append(share.Failure.OnExit, p)
		}
	}
	share.Inputs = j.InputsIn("", region)
	return &share
}

// InputsIn returns the inputs that name one of the regions, without its name. "" selects inputs that every region can read.
func (j *Job) InputsIn(regions ...string) []Input {
	var list []Input
	for _, in := range j.Inputs {
		if slices.Contains(regions, in.Region) {
			in.Region = ""
			list = append(list, in)
		}
	}
	return list
}
