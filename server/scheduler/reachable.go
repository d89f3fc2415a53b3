package scheduler

import (
	"cmp"
	"slices"

	"github.com/sheaf-run/agent/jobspec/fixedpath"
	"github.com/sheaf-run/agent/server/match"
)

// dropUnreachable keeps work off nodes that no server has reached, if another node could take it.
func dropUnreachable(r *Request, candidates []candidate, rejected *reasonSet) []candidate {
	if r.Bound != nil || !slices.ContainsFunc(candidates, func(c candidate) bool { return c.Unreached }) {
		return candidates
	}
	if r.Kind == Merge || r.Kind == Reduce { // only the node itself can read its outputs
		if i := slices.IndexFunc(candidates, func(c candidate) bool { return c.ProbeError != "" && c.Committed > 0 }); i >= 0 {
			return candidates[i : i+1]
		}
	}
	// A node whose first probe has not ended counts as an alternative: that takes seconds at most.
	hasAlternative := len(candidates) > 1 && slices.ContainsFunc(candidates, func(c candidate) bool { return c.ProbeError == "" })
	if !hasAlternative && !awaitsReachableNode(r) {
		return candidates
	}
	return slices.DeleteFunc(candidates, func(c candidate) bool {
		if c.Unreached {
			rejected.add(Unreachable, cmp.Or(c.ProbeError, "is registered, and the servers are checking that they can connect to it"), c.ID)
		}
		return c.Unreached
	})
}

// awaitsReachableNode reports whether a node that could take the work is reconnecting, as after a change of leader.
func awaitsReachableNode(r *Request) bool {
	required := match.ForJob(r.Job)
	return slices.ContainsFunc(r.Nodes, func(n Node) bool {
		if n.ProbeError != "" || n.Region || n.Joined && !n.Suspected {
			return false
		}
		n.Joined, n.Suspected = true, false
		code, _ := rejectNode(r, &n, required, func() string { return fixedpath.Obstacle(r.Job) })
		return code == ""
	})
}
