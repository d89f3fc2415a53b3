package multiregion

import (
	"slices"

	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Schedule is [scheduler.Schedule] for any run. The work of a run over several regions goes to the regions that may do it.
func Schedule(snap *state.Snapshot, r *state.Run, req scheduler.Request) (total scheduler.Plan) {
	if region := r.Lister(); region != "" && req.Kind == scheduler.Split {
		return scheduleListing(snap, region, req)
	}
	if r.Spread == nil || req.Kind != scheduler.Partitions {
		return scheduler.Schedule(req)
	}
	for _, region := range partRegions(r.Spread) {
		sub := req
		sub.Ready = nil
		for _, part := range r.Spread.Parts {
			if part.Region == region {
				span := sheaf.Ranges{{First: int(part.First), Last: int(part.First+part.Count) - 1}}
				sub.Ready = slices.AppendSeq(sub.Ready, scheduler.Intersect(req.Ready, span))
			}
		}
		if len(sub.Ready) == 0 {
			continue
		}
		sub.Nodes = slices.DeleteFunc(slices.Clone(req.Nodes), func(n scheduler.Node) bool {
			row := snap.Node(n.ID)
			return row == nil || r.Excludes(row) != "" && !n.Region || region != "" && r.Spread.NodeRegion(row) != region
		})
		plan := scheduler.Schedule(sub)
		total.Placements = append(total.Placements, plan.Placements...)
		total.Unplaced += plan.Unplaced
		total.RetryAfter = scheduler.Sooner(total.RetryAfter, plan.RetryAfter)
		total.Explanation.Nodes += plan.Explanation.Nodes
		total.Explanation.Feasible += plan.Explanation.Feasible
		total.Explanation.Reasons = append(total.Explanation.Reasons, plan.Explanation.Reasons...)
		total.Explanation.Preferred = append(total.Explanation.Preferred, plan.Explanation.Preferred...)
		for _, p := range plan.Placements {
			i := slices.IndexFunc(req.Nodes, func(n scheduler.Node) bool { return n.ID == p.Node })
			req.Nodes[i].Assigned += p.Partitions.Len()
		}
	}
	return total
}

// scheduleListing plans the split of inputs that only another region can read.
func scheduleListing(snap *state.Snapshot, region string, req scheduler.Request) scheduler.Plan {
	node := sheaf.RegionNode(region)
	reason := scheduler.Reason{Code: scheduler.OtherRegion, Nodes: []sheaf.NodeID{node}}
	switch i := slices.IndexFunc(req.Nodes, func(n scheduler.Node) bool { return n.ID == node }); {
	case i < 0:
		reason.Text = "has not joined this region's work yet"
	case req.Nodes[i].RejectReason != "":
		reason.Code, reason.Text = scheduler.Rejecting, req.Nodes[i].RejectReason
	case req.Nodes[i].PrepareError != "":
		reason.Text = req.Nodes[i].PrepareError
	default:
		return scheduler.Plan{
			Placements:  []scheduler.Placement{{Node: node, Session: snap.Node(node).Session}},
			Explanation: scheduler.Explanation{Nodes: 1, Feasible: 1},
		}
	}
	return scheduler.Plan{Explanation: scheduler.Explanation{Nodes: 1, Reasons: []scheduler.Reason{reason}}}
}

// partRegions returns the regions that the parts of a run name, in order, and "" at the end for the parts that any region may run.
func partRegions(s *state.Spread) (names []string) {
	for _, part := range s.Parts {
		if part.Region != "" && !slices.Contains(names, part.Region) {
			names = append(names, part.Region)
		}
	}
	return append(names, "")
}

// Unregistered returns the regions that are to run partitions of a run and have never registered.
func Unregistered(snap *state.Snapshot, r *state.Run) []string {
	if r.Spread == nil || r.Partitions == nil || r.Counts().Pending == 0 {
		return nil
	}
	return slices.DeleteFunc(partRegions(r.Spread), func(name string) bool {
		return name == "" || name == r.Spread.Home || snap.Node(sheaf.RegionNode(name)) != nil
	})
}
