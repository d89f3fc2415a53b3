package placement

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// soloInterval is how often runs are evaluated while partitions run alone. The end of an execution wakes only its own run.
	soloInterval = 500 * time.Millisecond
	// soloTTL frees the nodes of a run that is no longer evaluated.
	soloTTL = 10 * soloInterval

	soloExclusion = "is kept for a partition that runs alone, because a node has died for lack of memory"
)

// soloNodes are the nodes that run a partition alone, or get no work until they can. The state machine fails a partition only if it
// really was alone, so a lost reservation costs at most another node.
type soloNodes struct {
	mu     sync.RWMutex
	byNode map[sheaf.NodeID]soloReservation
}

type soloReservation struct {
	run     sheaf.RunID
	expires time.Time
}

// owner returns the run for which a node is kept, or "".
func (s *soloNodes) owner(node sheaf.NodeID) sheaf.RunID {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if x, ok := s.byNode[node]; ok && time.Now().Before(x.expires) {
		return x.run
	}
	return ""
}

// reserve replaces the nodes of a run.
func (s *soloNodes) reserve(run sheaf.RunID, nodes []sheaf.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byNode, func(_ sheaf.NodeID, x soloReservation) bool { return x.run == run || time.Now().After(x.expires) })
	if s.byNode == nil {
		s.byNode = map[sheaf.NodeID]soloReservation{}
	}
	for _, node := range nodes {
		s.byNode[node] = soloReservation{run, time.Now().Add(soloTTL)}
	}
}

// soloPartitions returns the partitions of a run that wait to run alone, and the nodes of those that do.
func soloPartitions(snap *state.Snapshot, r *state.Run, nowMs int64) (ready []int, nodes []sheaf.NodeID) {
	if !r.HasSoloPartitions || r.Partitions == nil || r.Stopping() {
		return nil, nil
	}
	for c := range snap.Carryovers(r.ID) {
		switch row := r.Partitions.Row(int(c.Partition)); {
		case !c.RunsAlone:
		case row.State == sheaf.PartitionAssigned:
			nodes = append(nodes, nodeID(snap, row.Node))
		case row.State == sheaf.PartitionPending && row.NotBeforeMs() <= nowMs:
			ready = append(ready, int(c.Partition))
		}
	}
	return ready, nodes
}

// planSolo keeps a node for each partition of a run that must run alone, and places up to limit of them on those that are empty. The
// run's other partitions wait while isWaiting.
func (e *Evaluator) planSolo(snap *state.Snapshot, r *state.Run, limit int, nowMs int64) (placed []scheduler.Placement, isWaiting bool) {
	ready, reserved := soloPartitions(snap, r, nowMs)
	if len(ready) == 0 {
		e.solo.reserve(r.ID, reserved)
		return nil, false
	}
	candidates, executions := e.soloCandidates(snap, r, reserved, nowMs)
	for i := range min(len(ready), len(candidates), limit) {
		n, p := candidates[i], ready[i]
		reserved = append(reserved, n.ID)
		if executions[n.ID] == 0 {
			placed = append(placed, scheduler.Placement{Node: n.ID, Session: n.Session, Partitions: sheaf.Ranges{{First: p, Last: p}}})
		}
	}
	e.solo.reserve(r.ID, reserved)
	return placed, true
}

// soloCandidates returns the nodes that could run a partition alone, the emptiest first, and their executions of all runs.
func (e *Evaluator) soloCandidates(snap *state.Snapshot, r *state.Run, taken []sheaf.NodeID,
	nowMs int64) ([]scheduler.Node, map[sheaf.NodeID]int) {
	req := scheduler.Request{Job: r.LocalJob(), Pin: pinnedNode(snap, r), Nodes: e.describeNodes(snap, r.LocalJob(), r, nowMs)}
	for i := range req.Nodes {
		if n := &req.Nodes[i]; n.Exclusion == soloExclusion && e.solo.owner(n.ID) == r.ID {
			n.Exclusion = ""
		}
	}
	slots, _ := scheduler.Feasible(req)
	nodes := slices.DeleteFunc(req.Nodes, func(n scheduler.Node) bool {
		return slots[n.ID] == 0 || n.Region || slices.Contains(taken, n.ID)
	})
	executions := map[sheaf.NodeID]int{}
	for other := range snap.LiveRuns() {
		for _, n := range nodes {
			executions[n.ID] += snap.AssignedOn(other, snap.Node(n.ID).Number)
		}
	}
	slices.SortStableFunc(nodes, func(a, b scheduler.Node) int { return cmp.Compare(executions[a.ID], executions[b.ID]) })
	return nodes, executions
}
