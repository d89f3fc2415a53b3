package pipeline

import (
	"cmp"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/sheaf"
)

// traceReport collects the warnings that follow from the traces of a job's partitions.
type traceReport struct {
	job    *sheaf.Job
	missed *flagjob.Missed
	gap    string // why the first task that ran without a trace has none
}

func (r *traceReport) add(e api.Ended) {
	trace, err := deps.Decode(e.Trace)
	if err != nil { // the partition has no trace
		return
	}
	if e.State != sheaf.PartitionReused {
		r.gap = cmp.Or(r.gap, trace.Gap)
	}
	r.missed.Add(trace, e.State == sheaf.PartitionFailed)
}

func (r *traceReport) print(ui *output.UI) {
	if warning := r.missed.Warning(); warning != "" {
		ui.Warn(warning)
	}
	if r.gap != "" {
		ui.Warnf("tasks of job %q ran without a trace: %s\nmake the files that they read inputs, and set trace = false in the task",
			r.job.Name, output.Escape(r.gap))
	}
}
