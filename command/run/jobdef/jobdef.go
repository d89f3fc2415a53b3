// Package jobdef turns planned work into an ordinary job.
package jobdef

import (
	"cmp"
	"context"
	"crypto/rand"
	"strconv"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/checkout"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Options are the parts of a job that only the caller knows.
type Options struct {
	// Trace is nil unless the tasks are traced.
	Trace *deps.Request
	// CheckpointDir has the checkpoints that containers in place must see, or is "".
	CheckpointDir string
	// Invocation is the same for jobs that may share workers. Without one, the job has its own.
	Invocation string
}

// Build returns the job that runs planned work on a target.
func Build(ctx context.Context, ui *output.UI, w *workload.Work, run execution.Run, o Options) (*sheaf.Job, error) {
	if err := w.CheckStdinForRetries(ui); err != nil {
		return nil, err
	}
	spec := flagjob.InPlace{Program: w.Command.Typed()[0], Inputs: w.List.Inputs}
	settings, err := run.Describe(ctx, &spec)
	if err != nil {
		return nil, err
	}
	req := w.Request
	var hostPaths []string
	if req.Image.IsSet() {
		if hostPaths, err = listHostPaths(w, o.CheckpointDir); err != nil {
			return nil, err
		}
		if spec.Env, err = containerEnv(w, spec.Env); err != nil {
			return nil, err
		}
	}
	job, err := spec.Build(func(job *sheaf.Job) {
		req.Image.Apply(job, settings.Driver, hostPaths)
		settings.Configure(job)
		applyRequest(job, w, o)
		if !req.Feed { // its program knows what it needs
			req.WarnUnsent(ui, w.Software.Unsent)
		}
	})
	if err != nil {
		return nil, err
	}
	w.Software.Apply(job)
	return job, nil
}

// applyRequest sets what is the same on every target.
func applyRequest(job *sheaf.Job, w *workload.Work, o Options) {
	req := w.Request
	setIndexAndCount(job, w)
	job.Task.Resources.Devices = req.Tasks.Devices()
	req.Failure.Apply(job)
	job.Retry.MaxMemory = req.Tasks.MaxMemory
	if w.Pieces != nil && !req.OnCopies() {
		workload.SetMeta(job, checkout.TemporaryPiecesMeta, "true")
	}
	job.Task.Worker = w.Command.Worker()
	if job.Task.Worker != nil {
		workload.SetMeta(job, localexec.InvocationMeta, cmp.Or(o.Invocation, rand.Text()))
		job.Isolation = sheaf.IsolationRun
		jobspec.Defaults(job)
	}
	if len(w.List.Inputs) > 0 && !w.Command.UsesOut() && job.Task.Worker == nil {
		workload.SetMeta(job, localexec.LacksOutMeta, "true")
	}
	if o.Trace != nil {
		workload.SetMeta(job, deps.RequestMeta, o.Trace.Encode())
	}
	if req.Output.Page || req.On.Standing && !req.Feed { // a cluster's page needs no -ui; a feed's command is not the user's
		workload.SetMeta(job, localexec.CommandMeta, describeForPage(w))
	}
}

// setIndexAndCount gives the tasks of a job that skips items the index and the count that they have in a run of everything. Nodes put
// the values of these variables into SHEAF_PARTITION_INDEX and SHEAF_PARTITION_COUNT.
func setIndexAndCount(job *sheaf.Job, w *workload.Work) {
	if w.Plan == nil || w.Plan.Total() == w.Plan.Len() {
		return
	}
	if job.Task.Env == nil {
		job.Task.Env = map[string]string{}
	}
	job.Task.Env["SHEAF_WHOLE_COUNT"] = strconv.Itoa(w.Plan.Total())
	job.Task.Env["SHEAF_WHOLE_INDEX"] = w.AddPartitionColumn(job.Split, "index", func(partition int) string {
		return strconv.Itoa(w.Plan.Number(partition))
	})
}
