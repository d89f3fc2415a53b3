package server

import "github.com/sheaf-run/agent/sheaf"

// Evict makes the nodes stop the executions of a paused run in order. It does not wait; repeat it until the run has none.
func (s *Server) Evict(id sheaf.RunID) error {
	t, err := s.currentTerm()
	if err == nil {
		t.Hub.EvictRun(id)
	}
	return err
}
