package submit

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/command/job/download"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/job/plan"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// stateKey separates the runs of -local from those of `agent run FILE`. Their tasks get other variables, so neither can reuse the
// outputs of the other, and each would delete them as superseded.
const stateKey = "job run"

// RunLocal runs a job on an agent of this command. An interrupt cancels the run.
func (r *Submitter) RunLocal(ctx context.Context, job *sheaf.Job) error {
	jobs := []*sheaf.Job{job}
	return r.withLocalAgent(ctx, jobs, jobs, r.runLocalJob)
}

// RunLocalPipeline is RunLocal for some of all the jobs of a file.
func (r *Submitter) RunLocalPipeline(ctx context.Context, jobs, all []*sheaf.Job) error {
	return r.withLocalAgent(ctx, jobs, all, r.runLocalJobs)
}

// withLocalAgent calls run with the jobs on a local agent. If one of them has reuse, the agent keeps its runs for the next command.
func (r *Submitter) withLocalAgent(ctx context.Context, jobs, all []*sheaf.Job, run func(context.Context, *pipeline.Pipeline) error) error {
	r.UI.Rewriter = nil // hints need no -region
	var opts localagent.Options
	if len(jobs) > 1 {
		opts.MoreJobs = jobs[1:]
	}
	p := &pipeline.Pipeline{UI: r.UI, Jobs: jobs, Local: true}
	use := func(agent *localagent.Agent) error {
		r.agent, p.Client = agent, agent.Client
		for _, job := range jobs {
			if err := upload.ResolveLocal(ctx, agent.Client, job); err != nil {
				return err
			}
		}
		return run(ctx, p)
	}
	dir := r.openState(jobs)
	if dir == nil {
		return r.Start(ctx, jobs[0], opts, use)
	}
	defer dir.Close()
	r.keepsRuns = true
	state := pipeline.State{Dir: dir, UI: r.UI, Start: r.Start}
	return state.RunAgent(ctx, jobs[0], opts, func(agent *localagent.Agent) error {
		if err := state.MarkUnfinished(); err != nil {
			return err
		}
		err := use(agent)
		if hasEnded := err == nil || exit.Code(err) == exit.RunFailed; !hasEnded {
			return err
		}
		return errors.Join(err, state.MarkFinished(), p.PruneEarlierRuns(context.WithoutCancel(ctx), all))
	})
}

// openState locks the state with the earlier runs of the jobs' file. It returns nil if they need none, or must do without.
func (r *Submitter) openState(jobs []*sheaf.Job) *statedir.Dir {
	if !slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return job.Reuse }) {
		return nil
	}
	file, key := r.Builder.Jobspec(), []string{stateKey}
	if file == "" {
		file, key = "-", append(key, jobs[0].Name)
	}
	dir, err := statedir.OpenPipeline(file, key...)
	if err != nil {
		ignored.NoState.With(phrase.WithHint(err)).WarnOf(r.UI, "reuse")
		return nil
	}
	dir.Describe(r.UI.Warn, statedir.Description{Command: "job run -local " + file, Out: r.Dir, IsLasting: true})
	return dir
}

// localDownloader returns a downloader for the local agent. It takes the files of one that will not need them again.
func (r *Submitter) localDownloader() download.Downloader {
	d := download.Downloader{UI: r.UI, Conn: r.Conn, Client: r.agent.Client}
	if !r.keepsRuns {
		d.OpenLocal = r.agent.OpenOutput
	}
	return d
}

// runLocalJob runs the only job of p.
func (r *Submitter) runLocalJob(ctx context.Context, p *pipeline.Pipeline) error {
	client, job := p.Client, *p.Jobs[0]
	if job.Parallelism != nil && job.Parallelism.Constant > 0 {
		// The agent's only client enforces this limit. That way it has further partitions queued, and starts the next immediately.
		job.Parallelism = nil
	}
	placement, err := client.Plan(ctx, job)
	if err == nil {
		err = plan.CheckPlacement(placement)
	}
	if err != nil {
		return err
	}
	r.UI.WarnEscaped(placement.Warnings...)
	r.untune = localexec.Tune() // before any task starts
	reply, err := r.submit(ctx, client, &job)
	if err != nil {
		return err
	}
	p.Runs = []sheaf.RunStub{reply.Run}
	watchCtx, cancel := r.WithTimeout(ctx)
	defer cancel()
	s, err := r.Watch(watchCtx, client, string(reply.Run.ID))
	if !s.Status.Terminal() {
		return r.stopLocal(watchCtx, p, err, r.writeFinishedPart)
	}
	r.untune() // the tuning is for starting programs; it slows down the writing of the result, which waits for the disk
	if err != nil && !progress.IsClosedPipe(err) {
		return err
	}
	return r.Finish(ctx, client, s)
}

// runLocalJobs runs the jobs of a pipeline.
func (r *Submitter) runLocalJobs(ctx context.Context, p *pipeline.Pipeline) error {
	if err := r.submitPipeline(ctx, p); err != nil {
		return err
	}
	watchCtx, cancel := r.WithTimeout(ctx)
	defer cancel()
	runs, err := p.Watch(watchCtx)
	if err != nil {
		return r.stopLocal(watchCtx, p, err, func(ctx context.Context, runs []sheaf.RunSummary) error {
			return p.WriteOutputs(ctx, r.Conn, runs, r.Dir)
		})
	}
	return p.Finish(ctx, r.Conn, runs, r.Dir)
}

// stopLocal stops the runs after watching them with watchCtx has failed, and has write save what they have finished in -o.
func (r *Submitter) stopLocal(watchCtx context.Context, p *pipeline.Pipeline, cause error,
	write func(context.Context, []sheaf.RunSummary) error) error {
	ctx := context.WithoutCancel(watchCtx)
	r.agent.Flush(ctx)
	if err := p.Stop(ctx); err != nil {
		return errors.Join(cause, err)
	}
	remedy := ""
	if r.keepsRuns {
		remedy = "\nfinished partitions are kept: run the command again to continue"
	}
	switch {
	case progress.IsClosedPipe(cause):
		cause = exit.Errorf(exit.Cancelled, "standard output was closed: the run was stopped%s", remedy)
	case TimedOut(watchCtx):
		cause = exit.Errorf(exit.TimedOut, "the run has not ended within %s and was stopped%s", r.Timeout, remedy)
	case watchCtx.Err() != nil:
		cause = exit.Errorf(exit.Cancelled, "interrupted: the run was stopped%s", remedy)
	}
	if r.Dir == "" {
		return cause
	}
	runs, err := p.Summaries(ctx)
	if err == nil {
		r.agent.MustFinish()
		err = write(ctx, runs)
	}
	if err != nil {
		r.UI.Warnf("the finished partitions are not in %s: %s", r.Dir, phrase.WithHint(err))
	}
	return cause
}

// writeFinishedPart writes the outputs that a stopped run has committed. A whole result in -o stays where it is.
func (r *Submitter) writeFinishedPart(ctx context.Context, runs []sheaf.RunSummary) error {
	s, dir := runs[0], r.Dir
	if output.Done(s.Partitions) == 0 {
		return nil
	}
	isWhole := s.Status == sheaf.RunSucceeded // it has ended at the last moment
	hasWhole, err := result.HasComplete(dir)
	if err != nil {
		return fmt.Errorf("read the earlier result: %w", err)
	}
	if hasWhole && !isWhole {
		dir = filepath.Join(dir, result.InterruptedDir)
	}
	d := r.localDownloader()
	return d.Write(ctx, string(s.ID), dir, download.Options{Partial: !isWhole, Flat: r.Flat})
}
