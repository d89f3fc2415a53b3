package fsm

import (
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// noteConflict records that two outputs cannot be merged, and stops the run if its job has a stop_after. The merge
// does not use this record: it finds conflicts itself.
func (s *step) noteConflict(c *NoteConflict) error {
	r := s.Run(sheaf.RunID(c.Run))
	switch {
	case r == nil:
		return s.runNotFound(c.Run)
	case len(c.FirstDigest) != len(table.Digest{}) || len(c.SecondDigest) != len(table.Digest{}) || c.First >= c.Second:
		return sheaf.Invalid.Errorf("the conflict of run %s does not name two outputs", c.Run)
	case r.Status != sheaf.RunRunning && r.Status != sheaf.RunPending || r.Stopping():
		return nil // it is merging or over
	}
	conflict := &state.Conflict{Output: c.Output, Path: c.Path, Directory: c.Directory, Partitions: [2]int{int(c.First), int(c.Second)},
		Manifests: [2]table.Digest{table.Digest(c.FirstDigest), table.Digest(c.SecondDigest)}}
	origins := s.Origins()
	if !origins.ConflictHolds(r.Run, conflict) || r.Conflict != nil && origins.ConflictHolds(r.Run, r.Conflict) {
		return nil
	}
	r.Change().Conflict = conflict
	if r.Job.Failure.StopAfter != nil {
		s.stop(r, state.StopConflict, conflict.Public(r.Job).Message)
	}
	return nil
}
