package simtest

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// exceedsMemory reports whether an execution is killed for memory. Only runs that can grow have large partitions.
func (c *client) exceedsMemory(x execution) bool {
	r := c.w.snap().Run(sheaf.RunID(x.run))
	if r == nil || r.Job.Retry.MaxMemory == 0 || x.kind != wire.Kind_KIND_PARTITION {
		return false
	}
	h := c.w.seededHash("peak %s %d", x.run, x.partition)
	return h%5 == 0 && sheaf.Size(1+h>>8%4)<<20 > r.Job.Task.Resources.Memory
}

// checkMemory checks that a run's memory grows by the rules, and records the partitions that start again.
func (o *oracle) checkMemory(previous, run *state.Run) {
	if previous == nil || run.Partitions == nil || previous.Partitions == nil {
		return
	}
	awaiting := 0
	for i := range run.Partitions.Len() {
		if run.AwaitsMemory(run.Row(i)) {
			awaiting++
		}
	}
	if run.AwaitingMemory > awaiting && run.Status == sheaf.RunRunning && !run.Stopping() {
		o.w.fail("run %s counts %d partitions that await memory, and has %d", run.ID, run.AwaitingMemory, awaiting)
	}
	old, memory := previous.Job.Task.Resources.Memory, run.Job.Task.Resources.Memory
	if run.Modified == o.retried || old == memory {
		return
	}
	if c := run.Counts(); memory != min(2*old, run.Job.Retry.MaxMemory) || run.Generation != previous.Generation+1 || c.Assigned > 0 ||
		c.Pending == 0 || awaiting > 0 {
		o.w.fail("the memory of run %s goes from %s to %s with %+v", run.ID, old, memory, run.Stub())
	}
	o.w.out.Grown++
	for i := range run.Partitions.Len() {
		if s := &o.runs[string(run.ID)].parts[i]; run.Row(i).State == sheaf.PartitionPending {
			if s.failures == 0 {
				o.w.fail("partition %d of %s gets more memory, and has never failed", i, run.ID)
			}
			s.failures, s.losses = 0, 0
		}
	}
}
