package command

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/sheaf"
)

// pipelineFlags are the flags of `agent job run` that apply to a file with several jobs, besides those that select an agent.
var pipelineFlags = []string{"var", "var-file", "param", "only", "o", "detach", "hold", "rerun", "timeout", "namespace", "json", "t", "q"}

// runPipeline submits the jobs of a file to a cluster, and follows their runs.
func runPipeline(e *env, r *submitter, c *cobra.Command, jobs []*sheaf.Job, only []string) (err error) {
	if r.local && jobs[0].Stands() {
		return exit.Usagef("-local ends with its run, so nobody could keep the file's standing jobs\nsubmit it to a cluster")
	}
	if r.local {
		return exit.Usagef("-local runs one job, but the file has %d\nrun them on this machine with `agent run FILE`", len(jobs))
	}
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && jobs[0].Stands() && (f.Name == "now" || f.Name == "param") {
			err = exit.Usagef("-%s applies to one start, but the file has %d standing jobs\n"+
				"submit it without, and then run: %s", f.Name, len(jobs), r.startCommand(jobs[0]))
		} else if f.Changed && !slices.Contains(pipelineFlags, f.Name) && !slices.Contains(connection.AgentFlags, f.Name) {
			err = exit.Usagef("-%s applies to one job, but the file has %d\nset it in the file, or declare a variable for -var", f.Name,
				len(jobs))
		}
	})
	if err != nil {
		return err
	}
	if jobs[0].Stands() { // then all do
		return storePipeline(e, r, c, jobs, only)
	}
	if err := r.checkFlags(c); err != nil {
		return err
	}
	p, err := connectPipeline(e, r.builder, c, jobs, only)
	if err == nil && !r.detach {
		err = pipeline.CheckDir(r.ui, p.Jobs, r.dir)
	}
	if err != nil {
		return err
	}
	ctx := c.Context()
	p.Rerun = r.rerun
	err = p.Submit(ctx, r.hold, func(req api.SubmitRequest) (api.SubmitReply, error) {
		return r.send(ctx, p.Client, req)
	})
	if err != nil {
		return err
	}
	r.conn.SaveLastRun(p.Runs[len(p.Runs)-1])
	if r.detach {
		return r.printRuns(p.Runs)
	}
	return r.followPipeline(ctx, p)
}

// storePipeline stores the standing jobs of a file in order, after the cluster has checked all of them.
func storePipeline(e *env, r *submitter, c *cobra.Command, jobs []*sheaf.Job, only []string) error {
	ctx := c.Context()
	p, err := connectPipeline(e, r.builder, c, jobs, only)
	if err != nil {
		return err
	}
	reply, err := p.Client.CheckStanding(ctx, p.Jobs...)
	if err != nil {
		return err
	}
	r.ui.WarnEscaped(reply.Warnings...)
	ignored.Standing.Warn(r.ui, c)
	var stored []sheaf.Standing
	var names []string
	for _, job := range p.Jobs {
		standing, err := p.Client.PutStanding(ctx, *job)
		if err != nil {
			if len(stored) > 0 {
				r.ui.Warnf("only these jobs were stored: %s\nsubmit the file again", strings.Join(names, ", "))
			}
			return err
		}
		stored, names = append(stored, standing), append(names, job.Name)
		r.warnUploads(job)
	}
	if ok, err := r.ui.Encode(stored, names...); ok {
		return err
	}
	for _, standing := range stored {
		r.ui.Printf("%s version %d: %s\n", standing.Name, standing.Version, describeNextStart(standing))
	}
	r.ui.Hintf("start a run now: %s", r.startCommand(p.Jobs[0]))
	return nil
}

// connectPipeline prepares the selected jobs of a file for the cluster.
func connectPipeline(e *env, b *flagjob.Builder, c *cobra.Command, jobs []*sheaf.Job, only []string) (p *pipeline.Pipeline, err error) {
	if jobs, err = pipeline.Prepare(b, jobs, only); err != nil {
		return nil, err
	}
	e.warnNamespaceFlag(c, jobs[0])
	e.applyNamespace(b, jobs[0])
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
		if err := upload.Resolve(c.Context(), client, job, uploadProgress(e.ui)); err != nil {
			return nil, err
		}
	}
	return &pipeline.Pipeline{UI: e.ui, Client: client, Jobs: jobs}, nil
}

// printRuns prints the IDs of runs that the command does not wait for.
func (r *submitter) printRuns(runs []sheaf.RunStub) error {
	ids := runIDs(runs)
	if ok, err := r.ui.Encode(runs, ids...); ok {
		return err
	}
	for _, id := range ids {
		r.ui.Println(id)
	}
	if r.hold {
		r.ui.Hintf("the runs are paused; start each with: agent job release RUN")
	} else {
		r.ui.Hintf("to follow the last one: agent job status -watch %s", r.conn.RunArgs(runs[len(runs)-1].ID))
	}
	return nil
}

// followPipeline shows the progress of submitted runs, and returns their outcome.
func (r *submitter) followPipeline(ctx context.Context, p *pipeline.Pipeline) error {
	watchCtx, cancel := r.withTimeout(ctx)
	defer cancel()
	runs, err := p.Watch(watchCtx)
	if err == nil {
		return p.Finish(ctx, r.conn, runs, r.dir)
	}
	for _, s := range runs {
		if !s.Status.Terminal() {
			r.ui.Warnf("%s continues\nto stop it: agent job stop %s", s.ID, r.conn.RunArgs(s.ID))
		}
	}
	switch {
	case timedOut(watchCtx):
		return exit.Errorf(exit.TimedOut, "the runs have not ended within %s", r.timeout)
	case ctx.Err() != nil:
		return &exit.Error{Code: exit.Interrupted}
	}
	return err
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
	p, err := connectPipeline(e, b, c, jobs, nil)
	if err != nil {
		return err
	}
	return p.Plan(c.Context())
}
