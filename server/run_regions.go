package server

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/leader"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// RunRegions describes the part of each region in a run over several regions; nil for other runs.
func (s *Server) RunRegions(snap *state.Snapshot, r *state.Run) []sheaf.RunRegion {
	if r.Spread == nil {
		return nil
	}
	if p := s.Progress(r.ID); p.Regions != nil {
		return p.Regions
	}
	return regionsOf(s.term.Load(), snap, r, nil)
}

// regionsOf does the work of RunRegions. running lists the partitions that have started. t is nil on followers.
func regionsOf(t *leader.Term, snap *state.Snapshot, r *state.Run, running sheaf.Ranges) []sheaf.RunRegion {
	if r.Spread == nil {
		return nil
	}
	var slots map[string]int
	if t != nil && !r.Status.Terminal() {
		slots = t.Slots(snap, r.Job, r)
	}
	count := newRegionCount(snap, r, running)
	out := make([]sheaf.RunRegion, 0, len(r.Job.Multiregion.Regions))
	for _, m := range r.Job.Multiregion.Regions {
		x := sheaf.RunRegion{Name: m.Name, Home: m.Name == r.Spread.Home, Partitions: *count.of(m.Name)}
		if x.Home {
			x.Answers, x.Slots = true, slots[""]
			out = append(out, x)
			continue
		}
		x.Slots = slots[m.Name]
		n := snap.Node(sheaf.RegionNode(m.Name))
		if n == nil {
			x.Problem = "it has not taken part in runs of this region yet"
			out = append(out, x)
			continue
		}
		x.Answers = true
		if t != nil {
			if since := t.SilentSince(m.Name); !since.IsZero() {
				since = since.UTC()
				x.Answers, x.SilentSince = false, &since
			}
		}
		if why, blocked := r.PrepareBlocked(n.Number, snap.TimeMs()); blocked {
			x.Problem, x.GivenUp = why, r.GaveUp(n.Number)
		}
		if slices.Contains(r.Spread.Silent, n.Number) {
			x.GivenUp, x.Problem = true, fmt.Sprintf("it was silent for longer than %s", r.Job.Multiregion.Grace)
		}
		out = append(out, x)
	}
	return out
}

// regionCount counts the partitions of a run by region.
type regionCount struct {
	snap    *state.Snapshot
	run     *state.Run
	regions map[string]*sheaf.PartitionCounts
	nodes   map[uint32]*sheaf.PartitionCounts // of the region of each node, by the node's number
}

func newRegionCount(snap *state.Snapshot, r *state.Run, running sheaf.Ranges) *regionCount {
	c := &regionCount{snap: snap, run: r, regions: map[string]*sheaf.PartitionCounts{}, nodes: map[uint32]*sheaf.PartitionCounts{}}
	if r.Partitions == nil {
		return c
	}
	for _, n := range r.NodeCounts() {
		of := c.at(n.Node)
		of.Succeeded += int(n.Committed)
		if !r.Stopping() {
			of.Assigned += int(n.Assigned)
		}
	}
	for i, row := range r.Partitions.In(sheaf.PartitionFailed) {
		if row.Node != 0 {
			c.at(row.Node).Failed++
		} else {
			c.of(r.Spread.PartOf(i).Region).Failed++
		}
	}
	c.waiting(sheaf.PartitionPending, func(of *sheaf.PartitionCounts, n int) { of.Pending += n })
	c.waiting(sheaf.PartitionCancelled, func(of *sheaf.PartitionCounts, n int) { of.Cancelled += n })
	for _, x := range running {
		for i := x.First; i <= x.Last && i < r.Partitions.Len(); i++ {
			if row := r.Row(i); row.State == sheaf.PartitionAssigned {
				of := c.at(row.Node)
				of.Assigned--
				of.Running++
			}
		}
	}
	for _, x := range c.regions {
		x.Total = x.Pending + x.Assigned + x.Running + x.Succeeded + x.Failed + x.Cancelled
	}
	return c
}

// of returns the counts of a region.
func (c *regionCount) of(region string) *sheaf.PartitionCounts {
	if c.regions[region] == nil {
		c.regions[region] = &sheaf.PartitionCounts{}
	}
	return c.regions[region]
}

// at returns the counts of a node's region. A node that is gone belonged to this region.
func (c *regionCount) at(number uint32) *sheaf.PartitionCounts {
	of := c.nodes[number]
	if of == nil {
		region := c.run.Spread.Home
		if n := c.snap.NodeByNumber(number); n != nil {
			region = c.run.Spread.RegionOf(n)
		}
		of = c.of(region)
		c.nodes[number] = of
	}
	return of
}

// waiting adds the partitions in a state to the regions that are to run them.
func (c *regionCount) waiting(is sheaf.PartitionState, add func(of *sheaf.PartitionCounts, n int)) {
	parts := c.run.Spread.Parts
	for _, x := range c.run.Ranges(is) {
		for len(parts) > 0 && int(parts[0].First+parts[0].Count) <= x.First {
			parts = parts[1:]
		}
		for _, p := range parts {
			first, last := max(x.First, int(p.First)), min(x.Last, int(p.First+p.Count)-1)
			if first > last {
				break
			}
			add(c.of(p.Region), last-first+1)
		}
	}
}

// Room returns how many partitions of a job the nodes of this region run at once. Only the leader knows it.
func (s *Server) Room(job sheaf.Job) int {
	t := s.term.Load()
	if t == nil {
		return 0
	}
	return t.Slots(s.store.Snapshot(), &job, nil)[""]
}

// SpansRegions returns an error if this region cannot take part in runs over several regions, because the level of its
// log is too low. Only the leader knows which servers hold it back.
func (s *Server) SpansRegions() error {
	if !s.Leads() || s.store.Snapshot().Level() >= level.Regions {
		return nil
	}
	return s.tooLow("runs over several regions", level.Regions)
}

// home returns the name of this region in its federation, or "".
func (s *Server) home() string {
	if s.regions.federation == nil {
		return ""
	}
	return s.regions.federation.Name()
}

// knowsRegions refuses a new run with a region that nobody has heard of, since it would wait for that region for ever.
func (s *Server) knowsRegions(id sheaf.RunID, m *sheaf.Multiregion) error {
	snap := s.store.Snapshot()
	if s.regions.federation == nil || !s.Leads() || snap.Run(id) != nil {
		return nil
	}
	var known []string
	for _, r := range s.regions.federation.List() {
		known = append(known, r.Name)
	}
	for _, r := range m.Regions {
		if !slices.Contains(known, r.Name) && snap.Node(sheaf.RegionNode(r.Name)) == nil {
			return sheaf.Invalid.Errorf("region %q is not known", r.Name).WithField("multiregion.region").
				WithHint("known: " + strings.Join(known, ", "))
		}
	}
	return nil
}
