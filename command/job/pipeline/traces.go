package pipeline

import (
	"cmp"
	"context"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// traceReport has what follows from the traces of a run's partitions.
type traceReport struct {
	job      *sheaf.Job
	missed   *flagjob.Missed
	gap      string // why the first task that ran without a trace has none
	isSilent bool   // all partitions were read, and none has a log to print
}

// readTraces returns the report of a run that has ended.
func (p *Pipeline) readTraces(ctx context.Context, job *sheaf.Job, s sheaf.RunSummary) (*traceReport, error) {
	r := &traceReport{job: job, missed: p.Missed.builder.NewMissed(job)}
	hasEndedTasks := s.Status == sheaf.RunSucceeded || s.Partitions.Failed > 0
	if !hasEndedTasks || !deps.FindsMisses(job) {
		return r, nil
	}
	r.isSilent = true
	// The traces come with the logs.
	err := p.Client.Ended(ctx, string(s.ID), api.EndedOptions{Logs: true}, r.add)
	if sheaf.ClassOf(err) == sheaf.Denied && !p.IsOwned { // its token may only submit jobs and follow them
		p.UI.Warnf("cannot check whether job %q has missed files next to the jobspec: that needs the permission read-outputs\n"+
			"if it needs none, list them in .sheafignore, or set trace = false in the task", job.Name)
		r.isSilent, err = false, nil
	}
	return r, err
}

func (r *traceReport) add(e api.Ended) error {
	if e.More || len(e.Stdout) > 0 || len(e.Stderr) > 0 && e.State != sheaf.PartitionReused {
		r.isSilent = false
	}
	if trace, err := deps.Decode(e.Trace); err == nil { // otherwise the partition has no trace
		if e.State != sheaf.PartitionReused {
			r.gap = cmp.Or(r.gap, trace.Warning())
		}
		_ = r.missed.Add(trace, e.State == sheaf.PartitionFailed) // Err has all paths
	}
	return nil
}

// print prints the warnings of a report, which may be nil.
func (r *traceReport) print(ui *output.UI) {
	if r == nil {
		return
	}
	if warning := r.missed.Warning(); warning != "" {
		ui.Warn(warning)
	}
	if r.gap != "" && r.job.Reuse {
		ui.Warnf("tasks of job %q ran without a trace: %s\nmake the files that they read inputs, and set trace = false in the task",
			r.job.Name, phrase.Escape(r.gap))
	}
}
