package state

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// maxCompared is how many earlier runs are checked for the same result, newest first. If runs follow each other
// without a change, the first one checked matches.
const maxCompared = 32

// Unchanged returns an earlier run of the job whose sealed result equals the merge of r's outputs, or nil. For that, all of r must have
// been reused, the earlier run must have the same outputs under the same numbers, all of them must be readable, and the merge rules must be
// equal. The cost depends on the number of ranges that were reused, not on the number of partitions.
func (s *Snapshot) Unchanged(r *Run) *Run {
	if !r.Job.Reuse || r.Job.Reduce != nil || r.Partitions == nil || r.Partitions.Counts()[sheaf.PartitionReused] != r.Partitions.Len() {
		return nil
	}
	if slices.ContainsFunc(r.Job.Outputs, func(o sheaf.Output) bool { return o.Header > 0 }) {
		return nil // an earlier version may have merged that result, and detected a different header
	}
	for _, id := range r.Reuse.Producers {
		if !allReachable(s.Run(id), s.NodeByNumber) {
			return nil
		}
	}
	var earlier []*Run
	for x := range s.RunsOfJob(r.Job.Namespace, r.Job.Name) {
		if x.Created < r.Created && (x.HasDefaults || !r.HasDefaults) {
			earlier = append(earlier, x)
		}
	}
	slices.Reverse(earlier)
	for _, x := range earlier[:min(len(earlier), maxCompared)] {
		if x.Complete() && x.hasSameOutputs(r) {
			if n := s.NodeByNumber(x.Result.Node); n != nil && n.Status != sheaf.NodeDown {
				return x
			}
		}
	}
	return nil
}

// hasSameOutputs reports whether r, which has reused all its outputs, has exactly the outputs of the complete run x.
func (x *Run) hasSameOutputs(r *Run) bool {
	c := x.Counts()
	if !x.Job.Reuse || x.Job.Reduce != nil || x.Invalidated > 0 || len(x.Lost) > 0 || c.Succeeded+c.Reused != r.Partitions.Len() ||
		c.Total != r.Partitions.Len() || !slices.Equal(x.Job.Outputs, r.Job.Outputs) {
		return false
	}
	// x has invalidated nothing, so it produced every output that it did not reuse.
	next, rangeIndex := 0, 0
	same := func(producer sheaf.RunID, first, count, producerFirst uint32) bool {
		if count == 0 {
			return true
		}
		if rangeIndex == len(r.Reuse.Ranges) {
			return false
		}
		t := r.Reuse.Ranges[rangeIndex]
		rangeIndex++
		return r.Reuse.Producers[t.Producer] == producer && t.First == first && t.Count == count && t.ProducerFirst == producerFirst
	}
	for _, t := range x.Reuse.Ranges {
		if !same(x.ID, uint32(next), t.First-uint32(next), uint32(next)) ||
			!same(x.Reuse.Producers[t.Producer], t.First, t.Count, t.ProducerFirst) {
			return false
		}
		next = int(t.First + t.Count)
	}
	return same(x.ID, uint32(next), uint32(x.Partitions.Len()-next), uint32(next)) && rangeIndex == len(r.Reuse.Ranges)
}
