package fsm

import (
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
)

// saveCheckpoint records the checkpoint of item i, an attempt that has failed or was stopped, unless it or a later one has saved one.
// It reports whether the checkpoint differs from the previous one.
func (s *step) saveCheckpoint(b *batch, i int) (advanced bool) {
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
		s.discardCheckpoint(s.Carryover(r, uint32(partition)))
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
