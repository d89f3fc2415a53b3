package fsm

import (
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// noteLostPartitions records which partitions are about to be lost with a node whose launcher may report the cause.
func (s *step) noteLostPartitions(n *state.Node) {
	if s.Level() < level.Pods || n.Transient == nil || n.Attributes[sheaf.LaunchAttribute] == "" {
		return
	}
	var lost []state.Carryover
	for _, id := range s.LiveRuns() {
		if r := s.Peek(id); r.Partitions != nil && !r.Stopping() {
			for i := range r.Partitions.RowsOn(sheaf.PartitionAssigned, n.Number) {
				lost = append(lost, s.Carryover(s.Run(id), uint32(i)))
			}
		}
	}
	for _, c := range lost {
		c.LostOn, c.WasAlone = n.Number, len(lost) == 1
		s.PutCarryover(s.Run(c.Run), c)
	}
}

func (s *step) nodeOutOfMemory(c *NodeOutOfMemory) error {
	n := s.Node(sheaf.NodeID(c.Node))
	if n == nil {
		return sheaf.NotFound.Errorf("there is no node %s", c.Node)
	}
	for _, id := range s.LiveRuns() {
		for _, lost := range s.Carryovers(id) {
			if lost.LostOn == n.Number {
				s.isolateOrFail(s.Run(id), *lost, n)
			}
		}
	}
	return nil
}

// isolateOrFail makes a partition run alone after its node has died for lack of memory, or fails it if it has done so already.
func (s *step) isolateOrFail(r *state.RunTxn, c state.Carryover, n *state.Node) {
	if r.Status != sheaf.RunRunning || r.Stopping() {
		return
	}
	i, isProven := int(c.Partition), c.RunsAlone && c.WasAlone
	c.LostOn, c.WasAlone, c.RunsAlone = 0, false, true // a repeated report finds nothing
	s.PutCarryover(r, c)
	r.Change().HasSoloPartitions = true
	row := r.Table().Row(i)
	for ; row.State == sheaf.PartitionAssigned; row = r.Table().Row(i) { // it was placed again before the report, perhaps with a backup
		s.endAttempt(r, i, row.Attempt, s.NodeByNumber(row.Node), endFree{})
	}
	if !isProven || row.State != sheaf.PartitionPending {
		return
	}
	failure := &endFailure{kind: sheaf.FailMemory, exitCode: -1, message: "out of memory: it ran alone, and its whole node was killed"}
	row.Failures++
	row.Failure, row.ExitCode, row.Node = failure.kind, failure.exitCode, n.Number
	r.Failed(i, state.ErrorItem{Kind: failure.kind, ExitCode: failure.exitCode, Message: failure.message})
	s.retryOrFail(r, i, row, sheaf.ActionFailPartition, n, failure)
	s.advance(r)
}
