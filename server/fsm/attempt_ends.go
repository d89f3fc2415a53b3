package fsm

import (
	"strconv"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// MaxLosses is how many losses within a generation fail a partition, split, merge or reduce. An execution that takes its node down every
// time must not be placed forever.
const MaxLosses = 5

// isAttemptEnd describes how an attempt ends without a commit: endFree, endLoss or *endFailure.
type attemptEnd interface{ isAttemptEnd() }

// endFree ends an attempt at no cost.
type endFree struct{}

// endLoss ends an attempt and counts a loss.
type endLoss struct {
	reason   string
	stopped  bool // in order, by its client
	reported bool // in a result, which has been charged
}

// endFailure ends an attempt through the fault of its program or its client.
type endFailure struct {
	kind     sheaf.FailureKind
	exitCode int32 // -1 if there is none
	message  string
	stderr   string
	// of the attempt
	startedMs  int64
	durationMs uint32
	cpuMs      uint32
	peakKiB    uint32
}

func (endFree) isAttemptEnd()     {}
func (endLoss) isAttemptEnd()     {}
func (*endFailure) isAttemptEnd() {}

// endAttempt ends an attempt at partition i that is valid on n. If the partition has another valid attempt, only the
// counters change. Otherwise they decide whether it becomes pending or failed.
func (s *step) endAttempt(r *state.RunTxn, i int, attempt uint32, n *state.Node, ending attemptEnd) {
	t := r.Table()
	row := t.Row(i)
	var other *state.Backup
	if r.Backups > 0 {
		other = s.Backup(r.ID, uint32(i))
	}
	chargeLoss(r, ending)
	policy := ""
	switch ending := ending.(type) {
	case endFree:
	case endLoss:
		if !ending.interrupts(n) {
			row.Losses++
		} else if s.countInterruption(r, i) {
			row.Losses = MaxLosses
		}
	case *endFailure:
		policy = exitAction(r.Job, ending)
		s.countRegionFailure(r, n, ending)
		row.Failures++
		row.Failure, row.ExitCode = ending.kind, ending.exitCode
		row.DurationMs, row.CPUMs, row.PeakKiB = ending.durationMs, ending.cpuMs, ending.peakKiB
		r.Failed(i, state.ErrorItem{
			Kind: ending.kind, ExitCode: ending.exitCode, Message: ending.message, Stderr: ending.stderr,
			Retried: other != nil || !lastAttempt(r.Job, policy, int(row.Failures)) && !s.waitsToGrow(r, ending),
		})
	}
	if other != nil {
		if other.Attempt != attempt {
			row.Attempt, row.Node = other.Attempt, other.Node
		}
		s.DeleteBackup(r, other)
		t.Set(i, row)
		return
	}
	row.State, row.StartedMs = sheaf.PartitionPending, 0
	switch ending := ending.(type) {
	case endFree:
		row.Attempt, row.Node = 0, 0
	case endLoss:
		row.Attempt = 0
	case *endFailure:
		row.StartedMs = ending.startedMs
	}
	s.retryOrFail(r, i, row, policy, n, ending)
}

// retryOrFail decides the state of a partition whose last valid attempt ended without a commit. Its row is pending, but StartedMs is still
// that of the attempt.
func (s *step) retryOrFail(r *state.RunTxn, i int, row table.Row, policy string, n *state.Node, ending attemptEnd) {
	t := r.Table()
	switch {
	case row.Losses >= MaxLosses, row.Losses > 0 && r.Share != nil: // the home counts the losses of a share
		row.State, row.Failure = sheaf.PartitionFailed, sheaf.FailLosses
		reason := "its execution was lost"
		if l, ok := ending.(endLoss); ok {
			reason = l.reason
		}
		r.Failed(i, state.ErrorItem{Kind: sheaf.FailLosses, ExitCode: -1, Message: s.lostTooOften(reason)})
	case lastAttempt(r.Job, policy, int(row.Failures)), s.waitsToGrow(r, ending):
		row.State = sheaf.PartitionFailed
	default:
		row.StartedMs = 0
		if _, ok := ending.(*endFailure); ok {
			row.StartedMs = s.notBefore(r.Job.Retry, uint32(row.Failures))
		}
	}
	t.Set(i, row)
	s.unsettle(r, oneRow(i))
	if r.AwaitsMemory(row) {
		r.Change().AwaitingMemory++
	}
	if row.State == sheaf.PartitionFailed {
		s.applyFailurePolicy(r, policy)
	}
}

// lastAttempt reports whether work is not retried after that many failures, of which the last one had the policy.
func lastAttempt(job *sheaf.Job, policy string, failures int) bool {
	return policy == sheaf.ActionFailPartition || policy == sheaf.ActionFailJob || failures >= job.Retry.Attempts
}

// applyFailurePolicy stops a run after a partition failed, if the job's failure policy requires it.
func (s *step) applyFailurePolicy(r *state.RunTxn, policy string) {
	t := r.Table()
	switch {
	case policy == sheaf.ActionFailJob:
		s.stop(r, state.StopExit, "")
	case r.Job.Failure.StopAfter != nil && t.Counts()[sheaf.PartitionFailed]-r.AwaitingMemory > r.Job.Failure.StopAfter.Of(t.Len()):
		s.stop(r, state.StopAfter, "")
	}
}

// exitAction returns the action that the job's policy specifies for a failure, or "".
func exitAction(job *sheaf.Job, f *endFailure) string {
	if f.kind != sheaf.FailExit {
		return ""
	}
	for _, p := range job.Failure.OnExit {
		for _, c := range p.Codes {
			if int32(c) == f.exitCode {
				return p.Action
			}
		}
	}
	return ""
}

// notBefore returns the cluster time at which the next attempt may start after that many failures.
func (s *step) notBefore(retry sheaf.Retry, failures uint32) int64 {
	delay := time.Duration(retry.Delay)
	maxDelay := time.Duration(retry.MaxDelay)
	if retry.Backoff == sheaf.BackoffExponential {
		for range failures - 1 {
			if delay >= maxDelay {
				break
			}
			delay *= 2
		}
	}
	delay = min(delay, max(maxDelay, 0))
	if delay <= 0 {
		return 0
	}
	return s.TimeMs() + delay.Milliseconds()
}

// runKinds lists the kinds of executions that concern a run as a whole.
var runKinds = [...]wire.Kind{wire.Kind_KIND_SPLIT, wire.Kind_KIND_MERGE, wire.Kind_KIND_REDUCE}

// runExec returns a run's split, merge or reduce.
func runExec(r *state.Run, k wire.Kind) state.Exec {
	switch k {
	case wire.Kind_KIND_SPLIT:
		return r.Split
	case wire.Kind_KIND_REDUCE:
		return r.Reduce.Exec
	}
	return r.Merge
}

// endExec ends the valid execution of a run's split, merge or reduce without a seal or commit.
func (s *step) endExec(r *state.RunTxn, k wire.Kind, ending attemptEnd) {
	row := r.Change()
	e, name := &row.Split, "splitting"
	switch k {
	case wire.Kind_KIND_MERGE:
		e, name = &row.Merge, "merging"
	case wire.Kind_KIND_REDUCE:
		e, name = &row.Reduce.Exec, "reduce "+strconv.Quote(r.Job.Reduce.Name)
		chargeLoss(r, ending)
	}
	switch ending := ending.(type) {
	case endFree:
		e.Drop()
	case endLoss:
		e.Drop()
		if ending.interrupts(s.NodeByNumber(e.Node)) {
			e.Interruptions++
		} else {
			e.Losses++
		}
		if e.Losses >= MaxLosses || e.Interruptions >= MaxInterruptions {
			s.failExec(r, k, name+" was "+s.lostTooOften(ending.reason))
		}
	case *endFailure:
		e.Active = false
		e.Failures++
		policy := ""
		if k == wire.Kind_KIND_REDUCE {
			recordReduceFailure(&row.Reduce, ending)
			policy = exitAction(r.Job, ending)
		}
		if finalFailure(k, ending.kind) || lastAttempt(r.Job, policy, int(e.Failures)) {
			s.failExec(r, k, name+" failed: "+state.AppendCause(ending.message, s.causeLine(ending.stderr)))
			return
		}
		e.NotBeforeMs = s.notBefore(r.Job.Retry, e.Failures)
	}
}

// finalFailure reports whether retrying a split or merge is pointless: the inputs do not match the job, or outputs conflict. A reduce that
// cannot stage its inputs is retried like a partition.
func finalFailure(k wire.Kind, f sheaf.FailureKind) bool {
	return k == wire.Kind_KIND_SPLIT && f == sheaf.FailStage || k == wire.Kind_KIND_MERGE && f == sheaf.FailOutput
}

// failExec fails a run after its split, merge or reduce has finally failed.
func (s *step) failExec(r *state.RunTxn, k wire.Kind, reason string) {
	if k == wire.Kind_KIND_SPLIT {
		s.stop(r, state.StopSplit, reason)
		return
	}
	if k == wire.Kind_KIND_REDUCE { // the outputs of the partitions are merged nevertheless
		r.Change().Reduce.Error = reason
		s.startReduceOrMerge(r)
		return
	}
	if cause := r.Error; cause != "" {
		reason = cause + "; " + reason
	}
	s.finish(r, sheaf.RunFailed, reason)
}
