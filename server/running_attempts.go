package server

import (
	"slices"

	"github.com/sheaf-run/agent/server/leader/tracker"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// RunningAttempt is an attempt that its client reports running. Since is when the leader heard of it.
type RunningAttempt = tracker.Attempt

// RunningAttempts lists the running attempts at the assigned partitions of a run, in no order; none on followers.
func (s *Server) RunningAttempts(r *state.Run) []RunningAttempt {
	t := s.term.Load()
	if t == nil || r.Partitions == nil || r.Status.Terminal() {
		return nil
	}
	return slices.DeleteFunc(t.Tracker.RunningAttempts(r.ID), func(x RunningAttempt) bool {
		return x.Partition >= r.Partitions.Len() || r.Row(x.Partition).State != sheaf.PartitionAssigned
	})
}
