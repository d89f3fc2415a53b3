package placement

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/server/state"
)

// describeQueues continues the reason of a run whose executions wait on nodes. It names these nodes, the runs that occupy them, and their
// last errors of preparation.
func (e *Evaluator) describeQueues(snap *state.Snapshot, r *state.Run) string {
	var nodes []string
	for _, c := range r.NodeCounts() {
		n := snap.NodeByNumber(c.Node)
		if n == nil || n.Remote != "" || c.Assigned == 0 {
			continue
		}
		if len(nodes) == maxListed {
			nodes = append(nodes, "and on more nodes")
			break
		}
		text := "on " + n.Name
		if occupants := e.occupants(snap, n, r); len(occupants) > 0 {
			text += ", which is busy with " + strings.Join(occupants, ", ")
		}
		for _, mark := range r.Prepare {
			if mark.Node == n.Number {
				text += fmt.Sprintf(", where preparing it last failed with %q", mark.Error)
			}
		}
		nodes = append(nodes, text)
	}
	if len(nodes) == 0 {
		return ""
	}
	return ": " + strings.Join(nodes, "; ")
}

// occupants lists the other runs with executions on a node, those that are known to run first. It only counts those of other namespaces,
// which the reader may not be allowed to see.
func (e *Evaluator) occupants(snap *state.Snapshot, n *state.Node, waiting *state.Run) []string {
	var running, queued []string
	foreign := 0
	for r := range snap.LiveRuns() {
		switch {
		case r.ID == waiting.ID || snap.AssignedOn(r, n.Number) == 0:
		case r.Job.Namespace != waiting.Job.Namespace:
			foreign++
		case e.Tracker.HasRunning(r.ID):
			running = append(running, string(r.ID))
		default:
			queued = append(queued, string(r.ID))
		}
	}
	names := slices.Concat(running, queued)
	if more := len(names) - maxListed; more > 0 {
		names = append(names[:maxListed], fmt.Sprintf("%d more", more))
	}
	if foreign > 0 {
		names = append(names, fmt.Sprintf("runs of other namespaces (%d)", foreign))
	}
	return names
}
