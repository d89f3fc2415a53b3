package fsm

import (
	"fmt"

	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// An ops run has one partition for each node that could run it at submission, ordered by node ID. Each partition runs
// only on its node. Nodes that join later get none, and if a node is lost, its partition fails.

// bindToNodes creates the partitions of an ops run.
func (s *step) bindToNodes(r *state.Run) error {
	if r.Job.Split != nil {
		return sheaf.Invalid.New(`a job of type "ops" has no split: it runs once on every node`).WithField("split")
	}
	feasible := s.feasibleNodes(r.Job)
	if len(feasible) == 0 {
		return sheaf.Conflict.New(`no node can run the job now, and a job of type "ops" runs on the nodes that can when it is submitted`).
			WithField("type").WithHint("agent job plan says what each node lacks")
	}
	if len(feasible) > sheaf.MaxPartitions {
		return sheaf.TooLarge.Errorf("%d nodes can run it", len(feasible)).WithField("type").WithLimit(fmt.Sprint(sheaf.MaxPartitions))
	}
	for _, n := range feasible {
		r.Nodes = append(r.Nodes, s.Node(n.ID).Number)
	}
	r.Partitions = table.New(len(feasible))
	return nil
}

// feasibleNodes returns the nodes that can run a job now, by ID.
func (s *step) feasibleNodes(job *sheaf.Job) []*sheaf.Node {
	var all []*sheaf.Node
	for _, n := range s.Nodes() {
		all = append(all, &n.Node)
	}
	return match.ForJob(job).Feasible(all, s.Level())
}

// spareParallelism returns how many more executions of a run may be placed.
func (s *step) spareParallelism(r *state.RunTxn) int {
	eligible := 0
	if r.LimitDependsOnNodes() {
		n, known := s.feasibleCount[r.ID]
		if !known {
			if s.feasibleCount == nil {
				s.feasibleCount = map[sheaf.RunID]int{}
			}
			n = len(s.feasibleNodes(r.Job))
			s.feasibleCount[r.ID] = n
		}
		eligible = n
	}
	bound := r.MaxInFlight(eligible)
	if bound == 0 {
		return sheaf.MaxPartitions
	}
	for _, other := range s.SharingLimit(r.Run) {
		bound -= s.Run(other.ID).InFlight()
	}
	return max(0, bound-r.InFlight())
}

// failBound fails the partition of an ops run that is bound to the given node, if it has not ended. The partition must have no valid
// attempt.
func (s *step) failBound(r *state.RunTxn, n *state.Node, kind sheaf.FailureKind, reason string) {
	i := r.PartitionFor(n.Number)
	if i < 0 || r.Stopping() || r.Status.Terminal() {
		return
	}
	t := r.Table()
	row := t.Row(i)
	if row.State != sheaf.PartitionPending {
		return
	}
	row.State, row.Failure, row.ExitCode, row.StartedMs, row.Node = sheaf.PartitionFailed, kind, -1, 0, n.Number
	t.Set(i, row)
	r.Failed(i, state.ErrorItem{Kind: kind, ExitCode: -1, Message: reason})
	s.applyFailurePolicy(r, "")
}
