package leader

import (
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// checkLevel refuses a command for which the level of the log is too low, before it is logged.
func (t *Term) checkLevel(c *fsm.Command) error {
	is := t.Store.Snapshot().Level()
	if is >= level.Newest {
		return nil
	}
	needs, what := c.RequiredLevel()
	switch {
	case is >= needs:
		return nil
	case t.TooLow != nil:
		return t.TooLow(what, needs)
	}
	return sheaf.Conflict.Errorf("%s need level %d of the log, and it is at level %d", what, needs, is)
}

// neededLevel returns the level that a client must support to work on r, a run of job. r is nil for a job that has no run.
// Clients of the first release do not find outputs in other regions. They would also number the partitions and attempts
// of such runs wrongly.
func neededLevel(snap *state.Snapshot, job *sheaf.Job, r *state.Run) int {
	if needs, _ := level.OfJob(job); needs > level.First {
		return needs
	}
	if r != nil && (r.Spread != nil || r.Share != nil || slices.ContainsFunc(r.Reads, func(id sheaf.RunID) bool {
		read := snap.Run(id)
		return read != nil && read.Spread != nil
	})) {
		return level.Regions
	}
	return level.First
}
