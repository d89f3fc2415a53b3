package simtest

import (
	"cmp"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// usageModel sums up the records of the attempts whose results the log has accepted. It keeps the sums of deleted runs.
type usageModel struct {
	counted  map[execution]bool
	runs     map[sheaf.RunID]sheaf.UsageTotals
	accounts map[account]sheaf.UsageTotals
}

type account struct{ namespace, submitter string }

// submitter returns who submits a run, once the log records that.
func (w *world) submitter(run string) string {
	if w.snap().Level() < level.Teams {
		return ""
	}
	return []string{"", "ada", "bob"}[w.seededHash("submitter %s", run)%3]
}

// record returns the measurements of an attempt. They differ between attempts, so that a sum shows which ones are in it.
func record(partition, attempt uint32, outcome sheaf.Outcome) (durationMs, cpuMs, peakKiB uint32) {
	if outcome == sheaf.OutcomeLost && attempt%2 == 0 {
		return 0, 0, 0
	}
	return 5 + 100*attempt + partition, 3 + 7*attempt + partition, 100 + attempt + partition
}

// checkUsage checks after each command that the totals of each run, and the daily sums, equal the sums of the records.
func (o *oracle) checkUsage(c *fsm.Command, reply fsm.Reply, before, after *state.Snapshot) {
	m := &o.usage
	if m.counted == nil {
		*m = usageModel{map[execution]bool{}, map[sheaf.RunID]sheaf.UsageTotals{}, map[account]sheaf.UsageTotals{}}
	}
	if id := sheaf.RunID(c.GetRegisterJob().GetRun()); before.Run(id) == nil && after.Run(id) != nil && after.Level() >= level.Teams {
		if got, want := after.Run(id).Submitter, c.GetRegisterJob().Submitter; got != want {
			o.w.fail("run %s has submitter %q, want %q", id, got, want)
		}
		m.add(after.Run(id), sheaf.UsageTotals{Runs: 1})
	}
	for i, x := range c.GetCommitPartitions().GetResults() {
		m.accept(x, reply.Answers[i], before, after)
	}
	for run := range after.Runs() {
		if got, want := measured(run.Totals), m.runs[run.ID]; got != want {
			o.w.fail("run %s has totals %+v; its records add up to %+v", run.ID, got, want)
		}
	}
	daily := map[account]sheaf.UsageTotals{}
	for u := range after.DailyUsage() {
		addTo(daily, account{u.Namespace, u.Submitter}, measured(u.Totals))
	}
	for key := range daily {
		addTo(m.accounts, key, sheaf.UsageTotals{})
	}
	for key, want := range m.accounts {
		if daily[key] != want {
			o.w.fail("the daily sums of %v are %+v; the records add up to %+v", key, daily[key], want)
		}
	}
	o.w.out.Charged = len(m.runs)
}

// accept adds the records of results that count, each when it is first accepted.
func (m *usageModel) accept(x *wire.Results, a *wire.Answers, before, after *state.Snapshot) {
	run := before.Run(sheaf.RunID(x.Run))
	for i, v := range a.Verdict {
		e, outcome := execution{x.Run, x.Kind, x.Partition[i], x.Attempt[i]}, sheaf.Outcome(x.Outcome[i])
		v, attempts := wire.Verdict(v), int64(1)
		counts := v == wire.Verdict_VERDICT_COMMITTED || v == wire.Verdict_VERDICT_RECORDED
		if v == wire.Verdict_VERDICT_CANCELLED && x.Kind == wire.Kind_KIND_PARTITION && before.Level() >= level.Teams {
			row := after.Run(run.ID).Partitions.Row(int(e.partition))
			n := before.Node(sheaf.NodeID(cmp.Or(x.Executor, x.Node)))
			known := n != nil && n.Number == row.Node && before.Node(sheaf.NodeID(x.Node)) != nil           // not purged since
			counts, attempts = known && row.State == sheaf.PartitionAssigned && row.Attempt == e.attempt, 0 // the stop has counted it
		}
		if !counts || m.counted[e] ||
			x.Kind == wire.Kind_KIND_SPLIT || x.Kind == wire.Kind_KIND_MERGE || sheaf.FailureKind(x.Failure[i]) == sheaf.FailPrepare {
			continue
		}
		m.counted[e] = true
		duration, cpu, peak := record(e.partition, e.attempt, outcome)
		if duration == 0 || before.Level() < level.Teams {
			continue
		}
		need, ms := run.Job.Task.Resources, int64(duration)
		if x.Kind == wire.Kind_KIND_REDUCE {
			need = run.Job.Reduce.Task.Resources
		}
		m.add(run, sheaf.UsageTotals{Attempts: attempts, DurationMs: ms, CPUMs: int64(cpu), PeakMem: int64(peak) << 10,
			MillicoreMs: ms * need.Millicores(), MemoryMiBMs: ms * int64(need.Memory>>20)})
	}
}

func (m *usageModel) add(run *state.Run, u sheaf.UsageTotals) {
	addTo(m.runs, run.ID, u)
	addTo(m.accounts, account{run.Job.Namespace, cmp.Or(run.Submitter, sheaf.AnonymousSubmitter)}, u)
}

func addTo[K comparable](sums map[K]sheaf.UsageTotals, key K, u sheaf.UsageTotals) {
	u.Add(sums[key])
	sums[key] = u
}

// measured returns totals without those that come from no record.
func measured(u sheaf.UsageTotals) sheaf.UsageTotals {
	u.Lost, u.Stopped, u.StoredBytes = 0, 0, 0
	return u
}
