package fsm

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// startReduceOrMerge starts the next step after the last partition has ended: the reduce, if the job has one that can still be
// done and the run is going to succeed, or else the merge. Earlier merge attempts become invalid.
func (s *step) startReduceOrMerge(r *state.RunTxn) {
	c := r.Counts()
	row := r.Change()
	row.Merge = state.Exec{Fence: row.Merge.Fence}
	row.Status = sheaf.RunMerging
	publishesNothing := row.Job.Publish.IsSelective() && !r.HasOutputs()
	if row.Job.Reduce == nil || publishesNothing || row.Reduce.Done || row.Reduce.Error != "" || r.Stop != state.StopNone ||
		row.FailsWith(c) {
		return
	}
	row.Status = sheaf.RunReducing
	row.Prepare = nil // the marks belong to another task
}

// restartReduceOrMerge starts that step again after an output was invalidated, since the reduce may have read it.
func (s *step) restartReduceOrMerge(r *state.RunTxn) {
	row := r.Change()
	row.Reduce = row.Reduce.Reset()
	s.startReduceOrMerge(r)
}

// placeReduce starts the reduce. Like a merge it reads the committed outputs, and any change to them ends this
// attempt.
func (s *step) placeReduce(r *state.RunTxn, n *state.Node) PlacementResult {
	if r.Status != sheaf.RunReducing || !r.Reduce.Ready(s.TimeMs()) {
		return PlacementResult{Rejected: 1, Reason: "the run needs no reduce now"}
	}
	if reserve := s.reserveQuota(r, n); !reserve() {
		return PlacementResult{Rejected: 1, Reason: textLimitReached}
	}
	row := r.Change()
	row.Reduce.Fence = s.nextAttempt(r, row.Reduce.Fence) - 1
	row.Reduce.Place(n.Number)
	return PlacementResult{Executions: state.SingleExecution(row, wire.Kind_KIND_REDUCE, row.Reduce.Attempt)}
}

// commitReduce commits the output of the valid attempt. The merge follows.
func (s *step) commitReduce(b *batch, i int) {
	row := b.r.Change()
	e := &row.Reduce
	e.Active, e.Done, e.Lost, e.Failure = false, true, false, sheaf.FailNone
	e.Output, e.Node = b.digest(i), b.holder.Number
	e.ExitCode, e.Started, e.DurationMs, e.CPUMs, e.PeakKiB = b.ExitCode[i], b.StartedMs[i], b.DurationMs[i], b.CpuMs[i], b.PeakMemoryKib[i]
	s.startReduceOrMerge(b.r)
}

// recordReduceFailure records how an attempt at the reduce failed.
func recordReduceFailure(e *state.Reduce, f *endFailure) {
	e.Failure, e.ExitCode, e.Started = f.kind, f.exitCode, f.startedMs
	e.DurationMs, e.CPUMs, e.PeakKiB = f.durationMs, f.cpuMs, f.peakKiB
}

// reduceLost reports whether the output of the reduce is lost, or is on a node that is down.
func (s *step) reduceLost(r *state.RunTxn) bool {
	if !r.Reduce.Done {
		return false
	}
	n := s.NodeByNumber(r.Reduce.Node)
	return r.Reduce.Lost || n == nil || n.Status != sheaf.NodeReady
}

// failPrepare fails a run, or its reduce, that no node can prepare.
func (s *step) failPrepare(r *state.RunTxn, reason string) {
	if r.Status == sheaf.RunReducing {
		r.Change().Reduce.Drop()
		s.failExec(r, wire.Kind_KIND_REDUCE, s.text(textReduceUnprepared)+reason)
		return
	}
	s.stop(r, state.StopPrepare, s.text(textUnprepared)+reason)
}
