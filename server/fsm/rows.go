package fsm

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// rowsTimeout is how long a run waits for the next rows of its table. Servers send them within seconds, and a submission that was
// interrupted is usually retried immediately.
const rowsTimeout = 10 * time.Minute

// awaitRows checks the table of a new run. The run fails if its rows do not arrive.
func (s *step) awaitRows(r *state.Run) error {
	if r.Share != nil || r.Job.Split == nil || r.Job.Split.Rows == nil {
		return nil
	}
	if n := r.Job.Split.Rows.Count; n < 1 || n > sheaf.MaxPartitions || len(r.Job.Split.Rows.Values) > 0 {
		return sheaf.Invalid.Errorf("the table has %d rows", n).WithField("split.rows").WithLimitf("1 to %d", sheaf.MaxPartitions)
	}
	r.DeadlineMs = s.TimeMs() + rowsTimeout.Milliseconds()
	return nil
}

// putRows stores the next rows of a run's table. It ignores rows that are already stored. If rows are missing before these, the reply
// reports where to resume.
func (s *step) putRows(r *state.RunTxn, k *wire.ManifestChunk) error {
	table := (*sheaf.Rows)(nil)
	if r.Job.Split != nil && r.Share == nil {
		table = r.Job.Split.Rows
	}
	switch {
	case table == nil:
		return sheaf.Invalid.Errorf("the job of run %s has no rows", k.Run)
	case r.Manifest.Sealed || int(k.Sequence) < len(r.Rows):
		if !r.Manifest.Sealed && r.Rows[k.Sequence].Digest != sha256.Sum256(k.Data) {
			return sheaf.Conflict.Errorf("run %s has other rows", k.Run).WithField("id").WithHint("choose another ID")
		}
		s.reply.Contiguous, s.reply.Sealed = uint32(len(r.Rows)), !r.WaitsForRows()
		return nil
	case r.Status.Terminal():
		return sheaf.Conflict.Errorf("run %s is %s, and takes no more rows", k.Run, r.Status).WithField("id").
			WithHint("submit the job again with another ID")
	case int(k.Sequence) > len(r.Rows):
		s.reply.Contiguous = uint32(len(r.Rows))
		return nil
	}
	next := state.Chunk{First: uint32(r.RowsStored()), Count: k.Count, Length: uint32(len(k.Data)), Digest: sha256.Sum256(k.Data)}
	if k.First != next.First || k.Count == 0 || uint64(k.First)+uint64(k.Count) > uint64(table.Count) {
		return sheaf.Invalid.Errorf("rows %d+%d of run %s, where %d is next of %d", k.First, k.Count, k.Run, next.First, table.Count)
	}
	if n := len(r.Rows); n > 0 {
		next.Offset = r.Rows[n-1].Offset + int64(r.Rows[n-1].Length)
	}
	if err := s.Chunks().Put(r.ID, state.RowsAttempt, next.Offset, k.Data); err != nil {
		return fmt.Errorf("store rows: %w", err)
	}
	row := r.Change()
	row.Rows = append(row.Rows, next)
	row.DeadlineMs = s.TimeMs() + rowsTimeout.Milliseconds()
	if !r.WaitsForRows() {
		row.DeadlineMs = 0
	}
	s.reply.Contiguous, s.reply.Sealed = uint32(len(row.Rows)), !r.WaitsForRows()
	return nil
}

// rowsMissing returns why a run fails whose rows have not arrived in time.
func rowsMissing(r *state.Run) string {
	return fmt.Sprintf("its submission broke off: %d of %d rows arrived; submit the job again", r.RowsStored(), r.Job.Split.Rows.Count)
}

// dropRows deletes the rows of a run, whose manifest has them now.
func (s *step) dropRows(r *state.RunTxn) error {
	if r.Rows == nil {
		return nil
	}
	r.Change().Rows = nil
	if err := s.Chunks().Delete(r.ID, r.Manifest.Attempt); err != nil {
		return fmt.Errorf("delete the rows that the manifest has now: %w", err)
	}
	return nil
}
