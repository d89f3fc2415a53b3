package quota

import (
	"fmt"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Shortages explains, after [Claim], which runs have a queued execution that their guarantee covers and that fits on no node even
// without the borrowed executions.
func Shortages(quotas map[string]state.Quota, nodes []*sheaf.Node, runs []*Run) map[sheaf.RunID]string {
	use, used := make(map[sheaf.NodeID]*nodeUse, len(nodes)), map[string]state.Amounts{}
	for _, n := range nodes {
		use[n.ID] = newNodeUse(n)
	}
	for _, r := range runs {
		if used[r.Namespace] == nil {
			used[r.Namespace] = state.Amounts{}
		}
		used[r.Namespace].Add(guaranteedNeed(r.Resources), len(r.Running)+total(r.Claimed))
		for node, n := range r.Covered {
			use[node].add(r, n)
		}
	}
	reasons := map[sheaf.RunID]string{}
	for _, r := range runs {
		if total(r.Queued) > total(r.Claimed) &&
			spareGuarantee(quotas[r.Namespace].Guarantee, used[r.Namespace], guaranteedNeed(r.Resources)) > 0 {
			reasons[r.ID] = r.shortage(use)
		}
	}
	return reasons
}

func total(executions map[sheaf.NodeID]int) (sum int) {
	for _, n := range executions {
		sum += n
	}
	return sum
}

// shortage describes the node that comes closest to having space for an execution. It returns "" if one has space, or there is none.
func (r *Run) shortage(use map[sheaf.NodeID]*nodeUse) (reason string) {
	slots, best := r.Slots(), -1.0
	for _, id := range slices.Sorted(maps.Keys(slots)) {
		u := use[id]
		if u == nil || slots[id] == 0 {
			continue
		}
		if u.spare(r, slots[id]) > 0 {
			return ""
		}
		need, fraction, left := u.amounts(r.Resources), 0.0, "no slot"
		if n, resource := u.capacity.Spare(u.used, need); n == 0 {
			fraction = float64(max(u.capacity[resource]-u.used[resource], 0)) / float64(need[resource])
			need[state.Cores] = r.Resources.Millicores() // as quotas count them, not in MHz
			left = fmt.Sprintf("at most %d%% of the %s that it needs", int(100*fraction), need.Describe(resource))
		}
		if fraction > best {
			best, reason = fraction, fmt.Sprintf("the guarantee of namespace %q covers an execution, but no node has space for it: "+
				"guaranteed executions are never preempted or moved, and they leave %s on any one node", r.Namespace, left)
		}
	}
	return reason
}
