package fsm

import (
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// maxRoot limits the length of a CID, which takes 59 bytes, so that a seal stays small.
const maxRoot = 128

// sealResult is the point of no return: from then on the run has its result. This ends the run, unless its result
// must be published. Then the run ends when the merging client reports that it has published the result.
func (s *step) sealResult(c *SealResult) error {
	k := c.Request
	if k == nil || len(k.Digest) != len(table.Digest{}) {
		return sheaf.Invalid.New("the seal has no digest of 32 bytes")
	}
	if len(k.Root) > maxRoot {
		return sheaf.Invalid.Errorf("the seal has a CID of %d bytes", len(k.Root))
	}
	r := s.Run(sheaf.RunID(k.Run))
	if r == nil {
		s.reply.Verdict = wire.Verdict_VERDICT_SUPERSEDED
		return s.runNotFound(k.Run)
	}
	n := s.Node(sheaf.NodeID(k.Node))
	if k.Published {
		return s.confirmPublished(r, n, k)
	}
	switch {
	case r.Result.Sealed && r.Result.Attempt == k.MergeAttempt:
		if r.Result.Digest != table.Digest(k.Digest) {
			return sheaf.Conflict.Errorf("merge attempt %d of run %s is sealed with another digest", k.MergeAttempt, k.Run)
		}
		s.reply.Verdict = wire.Verdict_VERDICT_ALREADY
		return nil
	case r.Result.Publishing:
		s.reply.Verdict = wire.Verdict_VERDICT_SUPERSEDED
		return nil
	case r.Status == sheaf.RunCancelled:
		s.reply.Verdict = wire.Verdict_VERDICT_CANCELLED
		return nil
	case r.Status != sheaf.RunMerging || n == nil || !r.Merge.Valid(k.MergeAttempt, n.Number):
		s.reply.Verdict = wire.Verdict_VERDICT_SUPERSEDED
		return nil
	case n.Session != k.Session:
		s.reply.Verdict = wire.Verdict_VERDICT_RESEND
		return nil
	}
	second := s.Node(sheaf.NodeID(c.Copy))
	if !isHolderIn(second, c.CopySession) || second == n {
		second = nil
	}
	if !MaySeal(s.Protection(), r.Run) || second == nil && r.WouldSucceed() && NeedsCopies(s.Protection(), r.Run) {
		s.reply.Verdict = wire.Verdict_VERDICT_RESEND
		return nil
	}
	row := r.Change()
	kept := r.Result.Carryover()
	row.Result = state.Result{
		Sealed: true, Attempt: k.MergeAttempt, Node: n.Number, Copy: number(second),
		Digest: table.Digest(k.Digest), Files: k.Files, Bytes: k.Bytes,
		Published: kept.Published, Car: kept.Car, Superseded: kept.Superseded,
	}
	chargeResult(r)
	s.reply.Verdict = wire.Verdict_VERDICT_COMMITTED
	if r.Publishes() {
		row.Result.Publishing, row.DeadlineMs = true, 0
		if k.Root != "" {
			row.Result.Car = state.Car{Root: k.Root, Attempt: k.MergeAttempt}
		}
		return nil
	}
	row.Merge.Active, row.Merge.Done = false, true
	s.conclude(r)
	return nil
}

// confirmPublished ends a run whose sealed result has been published. The report must come from the valid merge
// attempt, which may be later than the attempt that sealed the result.
func (s *step) confirmPublished(r *state.RunTxn, n *state.Node, k *wire.SealResultRequest) error {
	switch {
	case !r.Result.Sealed || r.Generation != k.Generation || r.Result.Digest != table.Digest(k.Digest):
		s.reply.Verdict = wire.Verdict_VERDICT_SUPERSEDED
		return nil
	case r.Result.Published && r.Merge.Done:
		s.reply.Verdict = wire.Verdict_VERDICT_ALREADY
		return nil
	case !r.Result.Publishing || n == nil || !r.Merge.Valid(k.MergeAttempt, n.Number):
		s.reply.Verdict = wire.Verdict_VERDICT_SUPERSEDED
		return nil
	case n.Session != k.Session:
		s.reply.Verdict = wire.Verdict_VERDICT_RESEND
		return nil
	}
	row := r.Change()
	row.Merge.Active, row.Merge.Done = false, true
	row.Result.Publishing, row.Result.Published = false, true
	s.reply.Verdict = wire.Verdict_VERDICT_COMMITTED
	s.conclude(r)
	return nil
}

// invalidateOutput reruns the partitions of lost outputs. It skips outputs whose committed attempt differs: those were rerun already.
func (s *step) invalidateOutput(c *InvalidateOutput) error {
	o := c.Outputs
	if o == nil || len(o.First) != len(o.Count) || len(o.First) != len(o.Attempt) {
		return sheaf.Invalid.New("no outputs are named")
	}
	r := s.Run(sheaf.RunID(o.Run))
	switch {
	case r == nil:
		return s.runNotFound(o.Run)
	case r.Status.Terminal() && c.Note:
		s.recordLost(r, o)
		return nil
	case r.Status.Terminal():
		return sheaf.Conflict.New("run " + o.Run + " is " + string(r.Status)).WithHint("agent job retry -lost " + o.Run)
	case r.Partitions == nil:
		return sheaf.Conflict.Errorf("run %s has no partitions yet", o.Run)
	case r.Result.Publishing:
		return sheaf.Conflict.Errorf("the result of run %s is sealed, and is being published", o.Run)
	}
	t := r.Table()
	redoReduce := false
	for i, first := range o.First {
		redoReduce = redoReduce || r.IsReduce(int(first)+int(o.Count[i])-1) && r.Reduce.Done && r.Reduce.Attempt == o.Attempt[i] &&
			r.Status == sheaf.RunMerging
		end := min(int(first)+int(o.Count[i]), t.Len())
		for p := int(first); p < end; p++ {
			row := t.Row(p)
			// Outputs that were reused have no attempt here. Once invalidated, they are never reused again.
			if row.State == sheaf.PartitionSucceeded && row.Attempt == o.Attempt[i] || row.State == sheaf.PartitionReused &&
				o.Attempt[i] == 0 {
				s.invalidate(r, p, row)
				s.reply.Partitions++
				if r.Nodes != nil {
					if n := s.NodeByNumber(r.Nodes[p]); n != nil && n.Status == sheaf.NodeDown {
						s.failBound(r, n, sheaf.FailLosses, "its output was lost with node "+string(n.ID))
					}
				}
			}
		}
	}
	switch {
	case s.reply.Partitions > 0 && (r.Status == sheaf.RunMerging || r.Status == sheaf.RunReducing):
		row := r.Change()
		row.Status = sheaf.RunRunning
		row.Merge, row.Reduce = state.Exec{Fence: row.Merge.Fence}, row.Reduce.Reset()
		s.advance(r)
	case redoReduce:
		s.restartReduceOrMerge(r)
	}
	if s.reply.Partitions > 0 && r.Spread != nil && s.Level() >= level.Recovery {
		s.failUnpreparable(r)
	}
	return nil
}
