package fsm

import (
	"fmt"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// commitPartitions answers every result of every client, in order.
func (s *step) commitPartitions(c *CommitPartitions) error {
	s.reply.Answers = make([]*wire.Answers, len(c.Results))
	for i, x := range c.Results {
		s.reply.Answers[i] = s.commit(x)
	}
	return nil
}

// batch holds the results of one run from one client.
type batch struct {
	*wire.Results
	r              *state.RunTxn
	node           *state.Node    // that ran them; nil if unknown
	holder         *state.Node    // that reports them and stores their outputs; the same unless they were pushed
	currentSession bool           // the session is the holder's current one
	messages       map[int]string // messages, by item; only looked up, never ranged over
	stderrs        map[int]string // stderr

	used sheaf.UsageTotals // by the attempts at partitions
}

func (s *step) commit(x *wire.Results) *wire.Answers {
	a := &wire.Answers{Run: x.Run, Generation: x.Generation, Kind: x.Kind, Index: s.Index(), Executor: x.Executor}
	if x.Check() != nil {
		return a
	}
	a.Partition, a.Attempt = x.Partition, x.Attempt
	a.Verdict = make([]byte, len(x.Partition))
	b := &batch{Results: x, r: s.Run(sheaf.RunID(x.Run))}
	s.resolveNodes(b)
	for _, t := range x.Text {
		if b.messages == nil {
			b.messages, b.stderrs = map[int]string{}, map[int]string{}
		}
		b.messages[int(t.Item)], b.stderrs[int(t.Item)] = truncate(t.Message, maxMessage), tail(t.Stderr, maxStderr)
	}
	for i := range x.Partition {
		v := wire.Verdict_VERDICT_SUPERSEDED
		switch {
		case b.r == nil:
		case x.Kind == wire.Kind_KIND_PARTITION && b.r.IsReduce(int(x.Partition[i])):
			v = s.commitExec(b, wire.Kind_KIND_REDUCE, i) // from a client that still has its record, but no longer the run's job
		case x.Kind == wire.Kind_KIND_PARTITION:
			v = s.commitOne(b, i)
		default:
			v = s.commitExec(b, x.Kind, i)
		}
		a.Verdict[i] = byte(v)
		if x.Kind == wire.Kind_KIND_PARTITION && s.holdsCheckpoint(b, i) {
			a.Saved = append(a.Saved, uint32(i))
		}
	}
	if b.r != nil {
		s.addRestarts(b)
		b.r.Charge(b.used.WithReserved(b.r.Job.Task.Resources)) // before the memory can grow
		s.advance(b.r)
	}
	return a
}

// commitOne returns the verdict on one partition's result. It first compares the result with the committed one, for
// any session and any state of the run. Next it checks whether the attempt is valid, and last the session.
func (s *step) commitOne(b *batch, i int) wire.Verdict {
	r, p, attempt := b.r, int(b.Partition[i]), b.Attempt[i]
	if r.Partitions == nil || p >= r.Partitions.Len() {
		return invalidVerdict(r)
	}
	t := r.Table()
	row := t.Row(p)
	if row.State == sheaf.PartitionSucceeded && row.Attempt == attempt {
		return b.committedVerdict(row.Holders())
	}
	outcome := sheaf.Outcome(b.Outcome[i])
	if r.Stopping() {
		s.measureStopped(b, i, row)
		if outcome == sheaf.OutcomeLost && b.node != nil && b.currentSession && r.MaySaveAfterStop(row, attempt, b.node.Number) &&
			!b.needsPush(i) {
			s.saveCheckpoint(b, i)
		}
		return invalidVerdict(r)
	}
	if row.State != sheaf.PartitionAssigned && row.Attempt == attempt && row.State != sheaf.PartitionSucceeded &&
		outcome == sheaf.OutcomeFailed && row.Failures > 0 {
		if PlantedFault == faultDoubleCount {
			row.Failures++
			t.Set(p, row)
		}
		return wire.Verdict_VERDICT_RECORDED // this failure is on record already; the answer was lost
	}
	if !s.valid(r, row, p, attempt, b.node) && !(PlantedFault == faultNoFence && b.node != nil && outcome == sheaf.OutcomeSucceeded) {
		return invalidVerdict(r)
	}
	if !b.currentSession {
		return wire.Verdict_VERDICT_RESEND
	}
	if b.needsPush(i) {
		return wire.Verdict_VERDICT_PUSH
	}
	b.measure(i, &b.used)
	if r.IsDownstream() && sheaf.FailureKind(b.Failure[i]) == sheaf.FailStage && s.awaitsLostInput(r, p) {
		s.endAttempt(r, p, attempt, b.node, endFree{})
		return wire.Verdict_VERDICT_RECORDED
	}
	if outcome == sheaf.OutcomeLost {
		var ending attemptEnd = s.clientLoss(b, i)
		if s.saveCheckpoint(b, i) || s.preempted(b, i) {
			ending = endFree{}
			s.recordRestart(b, i)
		}
		s.endAttempt(r, p, attempt, b.node, ending)
		return wire.Verdict_VERDICT_RECORDED
	}
	if outcome == sheaf.OutcomeFailed {
		f := b.failure(i)
		if f.kind == sheaf.FailPrepare {
			s.endAttempt(r, p, attempt, b.node, endFree{})
			s.markPrepare(r, b.node, f.message, false)
			return wire.Verdict_VERDICT_RECORDED
		}
		if exitAction(r.Job, f) != sheaf.ActionIgnore {
			s.saveCheckpoint(b, i)
			s.endAttempt(r, p, attempt, b.node, f)
			keepLogsAtHolder(b, p)
			return wire.Verdict_VERDICT_RECORDED
		}
	}
	if row.Failures > 0 || row.Failure != sheaf.FailNone {
		r.Succeeded(p)
	}
	if r.Backups > 0 {
		if other := s.Backup(r.ID, uint32(p)); other != nil {
			s.DeleteBackup(r, other)
			b.used.Stopped++
		}
	}
	s.dropCarryover(r, p)
	clearPoolFailures(r, b.node)
	row.State, row.Attempt, row.Node, row.Failure = sheaf.PartitionSucceeded, attempt, b.holder.Number, sheaf.FailNone
	row.ExitCode, row.StartedMs, row.DurationMs = b.ExitCode[i], b.StartedMs[i], b.DurationMs[i]
	row.CPUMs, row.PeakKiB = b.CpuMs[i], b.PeakMemoryKib[i]
	row.Output = b.digest(i)
	if len(b.Content) > 0 && s.Level() >= level.Samples {
		row.Content = b.Content[i]
	}
	t.Set(p, row)
	s.unsettleBelow(r, oneRow(p))
	if PlantedFault == faultStaleCopy && row.Generation > 0 {
		t.SetHolders(p, table.Holders{Node: row.Node, Copy: row.Node%2 + 1})
	}
	return wire.Verdict_VERDICT_COMMITTED
}

// valid is the fence: it reports whether the attempt is assigned to this node and has not ended.
func (s *step) valid(r *state.RunTxn, row table.Row, p int, attempt uint32, n *state.Node) bool {
	if n == nil || row.State != sheaf.PartitionAssigned {
		return false
	}
	if row.Attempt == attempt && row.Node == n.Number {
		return true
	}
	if r.Backups == 0 {
		return false
	}
	other := s.Backup(r.ID, uint32(p))
	return other != nil && other.Attempt == attempt && other.Node == n.Number
}

// invalidVerdict returns the verdict on an attempt that is not valid.
func invalidVerdict(r *state.RunTxn) wire.Verdict {
	if r.Stopping() {
		return wire.Verdict_VERDICT_CANCELLED
	}
	return wire.Verdict_VERDICT_SUPERSEDED
}

// commitExec returns the verdict on the result of a split, merge or reduce. A split or merge succeeds only by its seal,
// which comes before the result. A reduce succeeds by its result, like a partition.
func (s *step) commitExec(b *batch, kind wire.Kind, i int) wire.Verdict {
	r, attempt := b.r, b.Attempt[i]
	e := runExec(r.Run, kind)
	outcome := sheaf.Outcome(b.Outcome[i])
	switch {
	case e.Done && e.Attempt == attempt:
		holders := table.Holders{Node: e.Node}
		if kind == wire.Kind_KIND_REDUCE {
			holders.Copy = r.Reduce.Copy
		}
		return b.committedVerdict(holders)
	case r.Status == sheaf.RunCancelled || kind == wire.Kind_KIND_REDUCE && r.Stopping():
		return wire.Verdict_VERDICT_CANCELLED
	case !e.Active && e.Attempt == attempt && outcome == sheaf.OutcomeFailed:
		return wire.Verdict_VERDICT_RECORDED
	case b.node == nil || !e.Valid(attempt, b.node.Number):
		return wire.Verdict_VERDICT_SUPERSEDED
	case !b.currentSession:
		return wire.Verdict_VERDICT_RESEND
	case b.needsPush(i):
		return wire.Verdict_VERDICT_PUSH
	}
	if kind == wire.Kind_KIND_REDUCE {
		b.chargeReduce(i)
	}
	if kind == wire.Kind_KIND_REDUCE &&
		(outcome == sheaf.OutcomeSucceeded || outcome == sheaf.OutcomeFailed && exitAction(r.Job, b.failure(i)) == sheaf.ActionIgnore) {
		s.commitReduce(b, i)
		return wire.Verdict_VERDICT_COMMITTED
	}
	switch outcome {
	case sheaf.OutcomeLost:
		var ending attemptEnd = s.clientLoss(b, i)
		if s.preempted(b, i) {
			ending = endFree{}
		}
		s.endExec(r, kind, ending)
	case sheaf.OutcomeSucceeded:
		s.endExec(r, kind, &endFailure{kind: sheaf.FailDriver, exitCode: -1, message: s.text(textNotSealed)})
	default:
		f := b.failure(i)
		// With reuse, a split needs the digest of the image or module.
		awaitsDigest := kind == wire.Kind_KIND_SPLIT && s.Level() >= level.Images && r.Job.Task.Artifact() != ""
		if (kind == wire.Kind_KIND_REDUCE || awaitsDigest) && f.kind == sheaf.FailPrepare {
			s.endExec(r, kind, endFree{})
			s.markPrepare(r, b.node, f.message, false)
			break
		}
		if b.holder != b.node {
			r.Change().Reduce.Node = b.holder.Number // it has the logs
		}
		s.endExec(r, kind, f)
	}
	return wire.Verdict_VERDICT_RECORDED
}

func (b *batch) digest(i int) table.Digest { return table.Digest(b.Digest[32*i : 32*i+32]) }

func (b *batch) message(i int, fallback string) string {
	if t := b.messages[i]; t != "" {
		return t
	}
	return fallback
}

// failure returns the failure of item i.
func (b *batch) failure(i int) *endFailure {
	f := &endFailure{kind: sheaf.FailureKind(b.Failure[i]), exitCode: b.ExitCode[i], stderr: b.stderrs[i],
		startedMs: b.StartedMs[i], durationMs: b.DurationMs[i], cpuMs: b.CpuMs[i], peakKiB: b.PeakMemoryKib[i]}
	fallback := "failed: " + f.kind.String()
	if f.kind == sheaf.FailExit {
		fallback = fmt.Sprintf("exit code %d", f.exitCode)
	}
	f.message = b.message(i, fallback)
	return f
}
