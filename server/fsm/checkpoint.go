package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// unsavedReason precedes the reason in the message of a result whose checkpoint the client could not save.
	unsavedReason = "; its checkpoint cannot be saved: "

	unsavedWarning   = "the checkpoint of a stopped task cannot be saved"
	continuedWarning = "stdout and outputs may be incomplete"
)

// warnOnce adds a warning to those of a run, unless it has one of that kind. Checkpoints and this rule came with the same level.
func warnOnce(r *state.RunTxn, kind, detail string) {
	if !slices.ContainsFunc(r.Manifest.Warnings, func(w string) bool { return strings.HasPrefix(w, kind) }) {
		r.Change().Manifest.Warnings = append(slices.Clip(r.Manifest.Warnings), kind+": "+detail)
	}
}

// saveCheckpoint records the checkpoint of item i, an attempt that has failed or was stopped, unless it or a later one has saved one.
// It reports whether the checkpoint differs from the previous one.
func (s *step) saveCheckpoint(b *batch, i int) (advanced bool) {
	if b.r.Job.Task.Checkpoint && sheaf.Outcome(b.Outcome[i]) == sheaf.OutcomeLost { // the message of a failure is kept anyway
		if _, reason, ok := strings.Cut(b.messages[i], unsavedReason); ok {
			warnOnce(b.r, unsavedWarning, fmt.Sprintf("partition %d: %s", b.Partition[i], reason))
		}
	}
	if !b.r.Job.Task.Checkpoint || b.digest(i) == (table.Digest{}) || b.holder.Remote != "" {
		return false
	}
	c := s.Carryover(b.r, b.Partition[i])
	if c.Checkpoint.Attempt >= b.Attempt[i] {
		return false
	}
	s.discardCheckpoint(c)
	advanced = c.Checkpoint.Digest != b.digest(i)
	c.Checkpoint = state.Checkpoint{Attempt: b.Attempt[i], Node: b.holder.Number, Digest: b.digest(i)}
	s.PutCarryover(b.r, c)
	return advanced
}

// holdsCheckpoint reports whether the sender of item i stores its partition's checkpoint under that attempt.
func (s *step) holdsCheckpoint(b *batch, i int) bool {
	if b.r == nil || b.r.Carryovers == 0 || b.holder == nil {
		return false
	}
	c := s.Carryover(b.r, b.Partition[i]).Checkpoint
	return c.Attempt == b.Attempt[i] && c.Node == b.holder.Number
}

// dropCarryover forgets the checkpoint and the interruptions of a partition that has succeeded.
func (s *step) dropCarryover(r *state.RunTxn, partition int) {
	if r.Carryovers > 0 {
		c := s.Carryover(r, uint32(partition))
		if c.Checkpoint.Attempt > 0 {
			warnOnce(r, continuedWarning, fmt.Sprintf("tasks such as partition %d continued from a checkpoint, and only what their last "+
				"attempt wrote is kept; write under $%s, and move or print that at the end", partition, sheaf.CheckpointVariable))
		}
		s.discardCheckpoint(c)
		s.DeleteCarryover(r, uint32(partition))
	}
}

func (s *step) discardCheckpoint(c state.Carryover) {
	if c.Checkpoint.Attempt > 0 {
		s.reply.Discarded = append(s.reply.Discarded, c)
	}
}

// moveCheckpoint records that another node has copied a partition's checkpoint, unless it has changed since.
func (s *step) moveCheckpoint(r *state.RunTxn, partition int, attempt uint32, from, to *state.Node) {
	if c := s.Carryover(r, uint32(partition)); attempt > 0 && c.Checkpoint.Attempt == attempt && c.Checkpoint.Node == from.Number {
		c.Checkpoint.Node = to.Number
		s.PutCarryover(r, c)
		s.reply.Moved++
	}
}
