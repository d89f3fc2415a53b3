package state

import "github.com/sheaf-run/agent/sheaf"

// The rows of a run's table are kept in the chunk store like a manifest of their own, until the run's manifest is sealed. Each has one
// shard, whose key is the row.

// RowsAttempt is the split attempt under which the chunk store holds a run's rows. Attempts at a split begin at 1.
const RowsAttempt = 0

// RowsStored returns how many rows of the run's table have arrived.
func (r *Run) RowsStored() int {
	if len(r.Rows) == 0 {
		return 0
	}
	last := r.Rows[len(r.Rows)-1]
	return int(last.First + last.Count)
}

// WaitsForRows reports whether the run cannot be split yet, because rows of its table are missing.
func (r *Run) WaitsForRows() bool {
	return r.Partitions == nil && r.Share == nil && r.Job.Split != nil && r.Job.Split.Rows != nil && r.RowsStored() < r.Job.Split.Rows.Count
}

// RowsChunk reads chunk seq of the run's rows and checks it against the index.
func (s *Store) RowsChunk(r *Run, seq int) ([]byte, error) {
	if seq < 0 || seq >= len(r.Rows) {
		return nil, sheaf.NotFound.New("the rows of run " + string(r.ID) + " are complete in its manifest, or were never sent")
	}
	return s.chunk(r.ID, RowsAttempt, seq, r.Rows[seq])
}
