package multiregion

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Describe returns the part of each region in r, a run over several regions. running lists the partitions that have started, and slots
// the capacity of each region, with this one under "". Only the leader knows these; on followers they and m are nil.
func Describe(m *Monitor, snap *state.Snapshot, r *state.Run, running sheaf.Ranges, slots map[string]int) (list []sheaf.RunRegion) {
	counter := countPartitions(snap, r, running)
	for _, region := range r.Job.Multiregion.Regions {
		name := region.Name
		x := sheaf.RunRegion{Name: name, Home: name == r.Spread.Home, Partitions: *counter.region(name), Slots: slots[name], Answers: true}
		x.FailedAttempts, x.LastFailure = r.Spread.Failures[name].Count, r.Spread.Failures[name].Last
		switch n := snap.Node(sheaf.RegionNode(name)); {
		case x.Home:
			x.Slots = slots[""]
		case n == nil:
			x.Answers, x.Problem = false, "it has not taken part in runs of this region yet"
		default:
			if m != nil {
				x.Problem = m.Blocked(name, r)
				if since := m.SilentSince(name).UTC(); !since.IsZero() {
					x.Answers, x.SilentSince = false, &since
				}
			}
			if reason, blocked := r.PrepareBlocked(n.Number, snap.TimeMs()); blocked {
				x.Problem, x.GivenUp = reason, r.PrepareExhausted(n.Number)
			}
			if slices.Contains(r.Spread.Silent, n.Number) {
				x.GivenUp, x.Problem = true, fmt.Sprintf("it was silent for longer than %s", r.Job.Multiregion.Grace)
			}
		}
		list = append(list, x)
	}
	return list
}

// partitionCounter counts the partitions of a run by region.
type partitionCounter struct {
	snap     *state.Snapshot
	run      *state.Run
	byRegion map[string]*sheaf.PartitionCounts
	byNode   map[uint32]*sheaf.PartitionCounts // of the region of each node, by the node's number
}

func countPartitions(snap *state.Snapshot, r *state.Run, running sheaf.Ranges) *partitionCounter {
	c := &partitionCounter{snap, r, map[string]*sheaf.PartitionCounts{}, map[uint32]*sheaf.PartitionCounts{}}
	if r.Partitions == nil {
		return c
	}
	for _, n := range r.NodeCounts() {
		counts := c.nodeRegion(n.Node)
		counts.Succeeded += int(n.Committed)
		if !r.Stopping() {
			counts.Assigned += int(n.Assigned)
		}
	}
	for p, row := range r.Partitions.In(sheaf.PartitionFailed) {
		if row.Node != 0 {
			c.nodeRegion(row.Node).Failed++
		} else {
			c.region(r.Spread.PartAt(p).Region).Failed++
		}
	}
	origins := snap.Origins()
	for p := range r.Partitions.In(sheaf.PartitionReused) {
		if m, ok := origins.Lookup(r, p); ok {
			c.nodeRegion(m.Row.Node).Reused++
		}
	}
	c.addUnplaced(sheaf.PartitionPending, func(counts *sheaf.PartitionCounts, n int) { counts.Pending += n })
	c.addUnplaced(sheaf.PartitionCancelled, func(counts *sheaf.PartitionCounts, n int) { counts.Cancelled += n })
	for _, x := range running {
		for p := x.First; p <= x.Last && p < r.Partitions.Len(); p++ {
			if row := r.Row(p); row.State == sheaf.PartitionAssigned {
				counts := c.nodeRegion(row.Node)
				counts.Assigned--
				counts.Running++
			}
		}
	}
	for _, x := range c.byRegion {
		x.Total = x.Pending + x.Assigned + x.Running + x.Succeeded + x.Failed + x.Cancelled + x.Reused
	}
	return c
}

// region returns the counts of a region.
func (c *partitionCounter) region(name string) *sheaf.PartitionCounts {
	if c.byRegion[name] == nil {
		c.byRegion[name] = &sheaf.PartitionCounts{}
	}
	return c.byRegion[name]
}

// nodeRegion returns the counts of a node's region. A node that was purged belonged to this region.
func (c *partitionCounter) nodeRegion(number uint32) *sheaf.PartitionCounts {
	if c.byNode[number] == nil {
		name := c.run.Spread.Home
		if n := c.snap.NodeByNumber(number); n != nil {
			name = c.run.Spread.NodeRegion(n)
		}
		c.byNode[number] = c.region(name)
	}
	return c.byNode[number]
}

// addUnplaced adds the partitions in a state to the regions that are to run them.
func (c *partitionCounter) addUnplaced(partitionState sheaf.PartitionState, add func(counts *sheaf.PartitionCounts, n int)) {
	parts := c.run.Spread.Parts
	for _, x := range c.run.Ranges(partitionState) {
		for len(parts) > 0 && int(parts[0].First+parts[0].Count) <= x.First {
			parts = parts[1:]
		}
		for _, part := range parts {
			first, last := max(x.First, int(part.First)), min(x.Last, int(part.First+part.Count)-1)
			if first > last {
				break
			}
			add(c.region(part.Region), last-first+1)
		}
	}
}
