package state

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// journalLen is the minimum number of changes that a snapshot remembers: several seconds of the busiest cluster.
const journalLen = 1 << 14

// RunChange names a run that was added, changed or deleted.
type RunChange struct {
	ID      sheaf.RunID
	Created uint64
}

// journal lists the latest changes of runs, so that a reader can update its cache without reading every run. It is not part of the
// replicated state. Snapshots share the array: each sees only its own length.
type journal struct {
	dropped uint64 // changes before the first one of the list
	changes []RunChange
}

func (j *journal) add(r *Run) {
	if len(j.changes) == 2*journalLen {
		j.dropped, j.changes = j.dropped+journalLen, slices.Clone(j.changes[journalLen:])
	}
	j.changes = append(j.changes, RunChange{r.ID, r.Created})
}

// Mark is a snapshot's position among the changes of runs. It keeps no data of the snapshot in memory.
type Mark struct {
	state   chan struct{} // differs after a restore
	changes uint64
}

// Mark returns the snapshot's position.
func (s *Snapshot) Mark() Mark {
	return Mark{s.abandoned, s.journal.dropped + uint64(len(s.journal.changes))}
}

// RunsChangedSince lists the changes since an earlier snapshot; a run may occur several times. It reports false if they are not known
// anymore. The caller must not change the slice.
func (s *Snapshot) RunsChangedSince(m Mark) ([]RunChange, bool) {
	if m.state != s.abandoned || m.changes < s.journal.dropped || m.changes > s.Mark().changes {
		return nil, false
	}
	return slices.Clip(s.journal.changes[m.changes-s.journal.dropped:]), true
}
