package scheduler

import "github.com/sheaf-run/agent/sheaf"

// Feasible returns the nodes that can do the work of a request, however busy they are, with their slots, and the reasons against the
// others.
func Feasible(r Request) (slots map[sheaf.NodeID]int, reasons map[sheaf.NodeID]Reason) {
	candidates, explanation := filter(&r)
	slots, reasons = make(map[sheaf.NodeID]int, len(candidates)), map[sheaf.NodeID]Reason{}
	for i := range candidates {
		slots[candidates[i].ID] = candidates[i].slots
	}
	for _, reason := range explanation.Reasons {
		for _, id := range reason.Nodes {
			reasons[id] = reason
		}
	}
	return slots, reasons
}
