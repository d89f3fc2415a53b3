package command

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/job/submit"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/sheaf"
)

// pipelineFlags are the flags of `agent job run` that apply to a file with several jobs, besides those that select an agent.
var pipelineFlags = []string{"var", "var-file", "param", "only", "local", "upload", "o", "detach", "hold", "rerun", "timeout", "namespace",
	"json", "t", "q"}

// runPipeline submits the jobs of a file, and follows their runs.
func runPipeline(e *env, r *submit.Submitter, c *cobra.Command, jobs []*sheaf.Job, only []string) (err error) {
	if r.Local && jobs[0].Stands() {
		return exit.Usagef("-local ends with its run, so nobody could keep the file's standing jobs\nsubmit it to a cluster")
	}
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && jobs[0].Stands() && (f.Name == "now" || f.Name == "param") {
			err = exit.Usagef("-%s applies to one start, but the file has %d standing jobs\n"+
				"submit it without, and then run: %s", f.Name, len(jobs), r.StartCommand(jobs[0]))
		} else if f.Changed && !slices.Contains(pipelineFlags, f.Name) && !slices.Contains(connection.AgentFlags, f.Name) {
			err = exit.Usagef("-%s applies to one job, but the file has %d\nset it in the file, or declare a variable for -var", f.Name,
				len(jobs))
		}
	})
	if err != nil {
		return err
	}
	if jobs[0].Stands() { // then all do
		p, err := connectPipeline(e, r, c, jobs, only)
		if err != nil {
			return err
		}
		return r.StorePipeline(c, p)
	}
	if err := r.CheckFlags(c); err != nil {
		return err
	}
	if r.Local {
		return runLocalPipeline(r, c, jobs, only)
	}
	p, err := connectPipeline(e, r, c, jobs, only)
	if err == nil && !r.Detach {
		err = pipeline.CheckDir(r.UI, p.Jobs, r.Dir)
	}
	if err != nil {
		return err
	}
	return r.RunPipeline(c.Context(), p)
}

// runLocalPipeline runs the selected jobs of a file on this machine.
func runLocalPipeline(r *submit.Submitter, c *cobra.Command, all []*sheaf.Job, only []string) error {
	jobs, err := pipeline.Prepare(r.Builder, all, only)
	if err == nil {
		err = pipeline.CheckDir(r.UI, jobs, r.Dir)
	}
	if err != nil {
		return err
	}
	ignored.Local.Warn(r.UI, c, "upload")
	r.WarnLocal(c, jobs[len(jobs)-1])
	for _, job := range jobs {
		job.Namespace = jobs[0].Namespace
		flagjob.InheritPath(job)
	}
	return r.RunLocalPipeline(c.Context(), jobs, all)
}

// connectPipeline prepares the selected jobs of a file for the cluster.
func connectPipeline(e *env, r *submit.Submitter, c *cobra.Command, jobs []*sheaf.Job, only []string) (p *pipeline.Pipeline, err error) {
	b := r.Builder
	if jobs, err = pipeline.Prepare(b, jobs, only); err != nil {
		return nil, err
	}
	warnNamespaceFlag(e, c, jobs[0])
	applyNamespace(e, b, jobs[0])
	for _, job := range jobs {
		job.Namespace = jobs[0].Namespace
	}
	if jobs[0].Namespace != sheaf.DefaultNamespace { // further requests have to find the runs
		e.conn.Flags.Namespace = jobs[0].Namespace
	}
	client, err := e.conn.HomeClient(c.Context(), jobs[0])
	if err != nil {
		return nil, err
	}
	for _, job := range jobs {
		if err := b.ApplyUpload(job); err != nil {
			return nil, err
		}
		if err := r.Upload(c.Context(), client, job); err != nil {
			return nil, err
		}
	}
	return &pipeline.Pipeline{UI: e.ui, Client: client, Jobs: jobs}, nil
}

// planPipeline shows what the jobs of a file would run: on the cluster, or without one in `agent run FILE`.
func planPipeline(e *env, b *flagjob.Builder, c *cobra.Command, file string, jobs []*sheaf.Job) error {
	ignored.Pipeline.Warn(e.ui, c)
	local, err := plansLocally(c.Context(), e.ui, e.conn)
	if err != nil {
		return err
	}
	if local {
		l := &pipeline.Local{UI: e.ui, Conn: e.conn, Start: e.withAgent}
		if err := l.Load(c.Context(), b, file, nil); err != nil {
			return err
		}
		return l.Plan(c.Context())
	}
	p, err := connectPipeline(e, &submit.Submitter{UI: e.ui, Builder: b}, c, jobs, nil)
	if err != nil {
		return err
	}
	return p.Plan(c.Context())
}
