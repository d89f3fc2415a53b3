package fsm

import (
	"maps"
	"math"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// measure adds item i to totals. Call it once the item has passed the fence: the attempt ends with it, so it cannot count again.
func (b *batch) measure(i int, totals *sheaf.UsageTotals) {
	outcome, failure := sheaf.Outcome(b.Outcome[i]), sheaf.FailureKind(b.Failure[i])
	switch unmeasured := outcome == sheaf.OutcomeLost && b.DurationMs[i] == 0; {
	case outcome == sheaf.OutcomeFailed && failure == sheaf.FailPrepare: // it never started
	case unmeasured && (failure == sheaf.FailSignal || failure == sheaf.FailPreempted): // stopped in order, before it started
		totals.Stopped++
	case unmeasured:
		totals.Lost++
	default:
		totals.Attempts++
		if outcome == sheaf.OutcomeLost && failure == sheaf.FailPreempted {
			totals.Preempted++
		}
		totals.DurationMs += int64(b.DurationMs[i])
		totals.CPUMs += int64(b.CpuMs[i])
		totals.PeakMem = max(totals.PeakMem, int64(b.PeakMemoryKib[i])<<10)
	}
}

// measureStopped adds the time of item i if its run's stop has masked that attempt, which [chargeStop] has counted. The row keeps the
// measurements, so that they count once: the placement has cleared its StartedMs.
func (s *step) measureStopped(b *batch, i int, row table.Row) {
	var used sheaf.UsageTotals
	b.measure(i, &used)
	if s.Level() < level.Teams || b.node == nil || used.DurationMs == 0 || row.State != sheaf.PartitionAssigned ||
		row.Attempt != b.Attempt[i] || row.Node != b.node.Number || row.StartedMs != 0 {
		return
	}
	row.StartedMs, row.DurationMs, row.CPUMs, row.PeakKiB = max(b.StartedMs[i], 1), b.DurationMs[i], b.CpuMs[i], b.PeakMemoryKib[i]
	b.r.Table().Set(int(b.Partition[i]), row)
	used.Attempts, used.Preempted = 0, 0
	b.used.Add(used)
}

// chargeReduce charges item i, an attempt at the reduce that has passed the fence.
func (b *batch) chargeReduce(i int) {
	var used sheaf.UsageTotals
	b.measure(i, &used)
	b.r.Charge(used.WithReserved(b.r.Job.Reduce.Task.Resources))
}

// recordRestart adds item i to the restarts of a share. The home gets no result of it.
func (s *step) recordRestart(b *batch, i int) {
	if b.r.Share != nil && s.Level() >= level.Teams {
		sum := b.r.Restarts[""]
		b.measure(i, &sum)
		setRestarts(b.r, "", sum)
	}
}

// addRestarts adds to the batch's usage what its region has restarted since its last report.
func (s *step) addRestarts(b *batch) {
	x := b.Restarts
	if x == nil || s.Level() < level.Teams || !b.currentSession || b.holder.Remote == "" {
		return
	}
	sum := sheaf.UsageTotals{Attempts: x.Attempts, Preempted: x.Preempted, Stopped: x.Stopped, DurationMs: x.DurationMs, CPUMs: x.CpuMs,
		PeakMem: x.PeakMemoryBytes}
	old := b.r.Restarts[b.holder.Remote]
	if sum == old || min(sum.Attempts, sum.Preempted, sum.Stopped, sum.DurationMs, sum.CPUMs) < 0 {
		return
	}
	added := sheaf.UsageTotals{Attempts: sum.Attempts - old.Attempts, Preempted: sum.Preempted - old.Preempted,
		Stopped: sum.Stopped - old.Stopped, DurationMs: sum.DurationMs - old.DurationMs, CPUMs: sum.CPUMs - old.CPUMs, PeakMem: sum.PeakMem}
	if min(added.Attempts, added.Preempted, added.Stopped, added.DurationMs, added.CPUMs) < 0 { // the region has a new share
		added = sum
	}
	b.used.Add(added)
	setRestarts(b.r, b.holder.Remote, sum)
}

func setRestarts(r *state.RunTxn, region string, sum sheaf.UsageTotals) {
	restarts := map[string]sheaf.UsageTotals{}
	maps.Copy(restarts, r.Restarts)
	restarts[region] = sum
	r.Change().Restarts = restarts
}

// chargeLoss counts an attempt at a task that is lost without a result.
func chargeLoss(r *state.RunTxn, ending attemptEnd) {
	if loss, ok := ending.(endLoss); ok && !loss.reported {
		r.Charge(sheaf.UsageTotals{Lost: 1})
	}
}

// chargeStop counts the valid attempts of a run that is about to stop. Their results add only their time.
func chargeStop(r *state.RunTxn) {
	stopped := int64(r.InFlight())
	if r.Reduce.Active {
		stopped++
	}
	r.Charge(sheaf.UsageTotals{Stopped: stopped})
}

// chargeResult charges the bytes by which a sealed result exceeds those of earlier generations. A run that has reused all its outputs
// stores none.
func chargeResult(r *state.RunTxn) {
	if r.Totals.Attempts > 0 {
		r.Charge(sheaf.UsageTotals{StoredBytes: max(int64(min(r.Result.Bytes, math.MaxInt64))-r.Totals.StoredBytes, 0)})
	}
}
