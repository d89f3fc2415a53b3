package multiregion

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Outage is the outputs of a run on one node of another region that is down. Outages are not in the log, since the nodes may come back.
// Each session of a region reports them again.
type Outage struct {
	Region, Node string
	Outputs      *wire.Executions
	Since        time.Time // when this term learned of it
}

// SetOutages stores the latest report of a region.
func (m *Monitor) SetOutages(region string, report *wire.Outages) {
	m.mu.Lock()
	defer m.mu.Unlock()
	outages, since := map[sheaf.RunID][]Outage{}, map[string]time.Time{}
	for id, list := range m.outages {
		for _, x := range list {
			if x.Region == region {
				since[x.Node] = x.Since
			} else {
				outages[id] = append(outages[id], x)
			}
		}
	}
	now := time.Now()
	for _, x := range report.List {
		if e := x.Outputs; e != nil && len(e.First) == len(e.Count) && len(e.First) == len(e.Attempt) {
			id := sheaf.RunID(e.Run)
			outages[id] = append(outages[id], Outage{region, x.Node, e, cmp.Or(since[x.Node], now)})
		}
	}
	m.outages = outages
}

func (m *Monitor) reportedOutages(r *state.Run) []Outage {
	if r.Spread == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.outages[r.ID]
}

// Outages returns the committed outputs of a run that other regions store on nodes that are down.
func (m *Monitor) Outages(snap *state.Snapshot, r *state.Run) (list []Outage) {
	for _, x := range m.reportedOutages(r) {
		if n := snap.Node(sheaf.RegionNode(x.Region)); n != nil {
			x.Outputs = dispatch.CommittedOn(r, n, x.Outputs)
			if len(x.Outputs.First) > 0 {
				list = append(list, x)
			}
		}
	}
	return list
}

// ReusedOutage is the part of an outage that a run reuses. Its Outputs are those of their producer.
type ReusedOutage struct {
	Outage
	Partitions *wire.Executions // of the run that reuses them
}

// ReusedOutages is [Monitor.Outages] for the outputs that a run reuses.
func (m *Monitor) ReusedOutages(snap *state.Snapshot, r *state.Run) (list []ReusedOutage) {
	hasOutages := func(id sheaf.RunID) bool { return snap.Run(id) != nil && len(m.reportedOutages(snap.Run(id))) > 0 }
	if r.Spread == nil || !slices.ContainsFunc(r.Reuse.Producers, hasOutages) {
		return nil
	}
	positions := map[*wire.Executions]int{} // in list, by the outputs of the whole outage
	for _, n := range snap.Regions() {
		for p, origin := range snap.Origins().ReusedOn(r, n.Number) {
			x, ok := m.FindOutage(snap, origin.Run, origin.Partition)
			if !ok || origin.Run.Lost.Contains(origin.Partition) {
				continue
			}
			i, known := positions[x.Outputs]
			if !known {
				i, positions[x.Outputs] = len(list), len(list)
				x.Outputs = &wire.Executions{Run: string(origin.Run.ID), Generation: origin.Run.Generation}
				list = append(list, ReusedOutage{x, &wire.Executions{Run: string(r.ID), Generation: r.Generation}})
			}
			state.AppendExecution(list[i].Outputs, origin.Partition, origin.Row.Attempt)
			state.AppendExecution(list[i].Partitions, p, 0)
		}
	}
	return list
}

// FindOutage returns the outage that includes the committed output of a partition.
func (m *Monitor) FindOutage(snap *state.Snapshot, r *state.Run, partition int) (Outage, bool) {
	if r.Partitions == nil || partition >= r.Partitions.Len() {
		return Outage{}, false
	}
	for _, x := range m.reportedOutages(r) {
		e, n, row := x.Outputs, snap.Node(sheaf.RegionNode(x.Region)), r.Partitions.Row(partition)
		i := sort.Search(len(e.First), func(i int) bool { return int(e.First[i]) > partition }) - 1
		if i >= 0 && partition < int(e.First[i]+e.Count[i]) &&
			n != nil && row.State == sheaf.PartitionSucceeded && row.Node == n.Number && row.Attempt == e.Attempt[i] {
			return x, true
		}
	}
	return Outage{}, false
}

// UnavailableOutputs returns how many committed outputs of a run are lost or on nodes that are down, in any region.
func (m *Monitor) UnavailableOutputs(snap *state.Snapshot, r *state.Run) int {
	count := snap.CountUnreachable(r)
	for _, x := range m.ReusedOutages(snap, r) {
		for _, n := range x.Partitions.Count {
			count += int(n)
		}
	}
	for _, x := range m.Outages(snap, r) {
		for i, first := range x.Outputs.First {
			for p := range x.Outputs.Count[i] {
				if !r.Lost.Contains(int(first + p)) {
					count++
				}
			}
		}
	}
	return count
}
