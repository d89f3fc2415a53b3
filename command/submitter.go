package command

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/download"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/plan"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// submitter submits a run, follows it and fetches its result.
type submitter struct {
	ui      *output.UI
	conn    *connection.Settings
	builder *flagjob.Builder

	// The values of flags.
	id, dir               string
	timeout               time.Duration
	detach, hold, rerun   bool
	local, printOnly, now bool
	flat, unordered       bool

	agent  *localagent.Agent // of a local run; later commands cannot reach it
	untune func()            // if set, it undoes the tuning of this process for short programs
}

// bind adds the flags of all commands that start a run.
func (r *submitter) bind(f *pflag.FlagSet) {
	f.BoolVar(&r.detach, "detach", false, "start the run, print its ID, and exit")
	f.BoolVar(&r.hold, "hold", false, "create the run paused; agent job release starts it; implies -detach")
	f.BoolVar(&r.rerun, "rerun", false, "reuse no outputs of earlier runs")
	f.StringVar(&r.dir, "o", "", "write the result to this `DIR`")
	f.StringVar(&r.id, "id", "", "the run's `ID`; repeated commands with the same ID create only one run")
	f.DurationVar(&r.timeout, "timeout", 0, "stop waiting after this time")
}

// withTimeout applies -timeout.
func (r *submitter) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if r.timeout > 0 {
		return context.WithTimeout(ctx, r.timeout)
	}
	return context.WithCancel(ctx)
}

// timedOut distinguishes a timeout from an interrupt.
func timedOut(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), context.DeadlineExceeded)
}

// runOnCluster submits a job to its home region, and follows the run.
func (r *submitter) runOnCluster(ctx context.Context, job *sheaf.Job) error {
	client, err := r.conn.HomeClient(ctx, job)
	if err != nil {
		return err
	}
	if err := r.upload(ctx, client, job); err != nil {
		return err
	}
	if r.needsPlan(job) {
		placement, err := client.Plan(ctx, *job)
		if err == nil { // the submission reports errors
			r.ui.WarnEscaped(placement.Warnings...)
		}
	}
	reply, err := r.submit(ctx, client, job)
	if err != nil {
		return err
	}
	return r.follow(ctx, client, reply)
}

// needsPlan reports whether the agent may have warnings about a job that following its run would not show.
func (r *submitter) needsPlan(job *sheaf.Job) bool {
	dependsOnNodes := len(jobspec.NamedMounts(job)) > 0 || len(jobspec.NodeAttributes(job)) > 0
	return dependsOnNodes || listsDirectory(job) || (r.detach && readsResults(job))
}

// listsDirectory reports whether a split or trigger of a job may list a directory of the nodes.
func listsDirectory(job *sheaf.Job) bool {
	isDirectory := func(in sheaf.Input) bool { return strings.HasPrefix(in.Source, "file://") }
	return (job.Split != nil && job.Split.Columns() == nil || job.Trigger != nil) && slices.ContainsFunc(job.Inputs, isDirectory)
}

// upload sends the files that a job needs from this machine.
func (r *submitter) upload(ctx context.Context, client *api.Client, job *sheaf.Job) error {
	if r.builder.Uploads() {
		if err := upload.ResolvePrograms(ctx, client, job, uploadProgress(r.ui)); err != nil {
			return err
		}
	}
	return upload.Resolve(ctx, client, job, uploadProgress(r.ui))
}

// readsResults reports whether a job reads the result of another run.
func readsResults(job *sheaf.Job) bool {
	return slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool {
		_, _, ok := sheaf.CutResult(in.Source)
		return ok
	})
}

// follow shows the progress of a submitted run, and returns its outcome. With -detach it only prints the run's ID.
func (r *submitter) follow(ctx context.Context, client *api.Client, reply api.SubmitReply) error {
	id := string(reply.Run.ID)
	runArgs := r.conn.RunArgs(reply.Run.ID)
	r.conn.SaveLastRun(reply.Run)
	r.ui.WarnEscaped(reply.Warning)
	if r.detach {
		if ok, err := r.ui.Encode(reply.Run, id); ok {
			return err
		}
		r.ui.Println(id)
		r.builder.HintUnsentFiles()
		if r.hold {
			r.ui.Hintf("the run is paused; to start it: agent job release %s", runArgs)
		} else {
			r.ui.Hintf("to follow it: agent job status -watch %s", runArgs)
		}
		return nil
	}
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	s, err := r.watch(ctx, client, id)
	if !s.Status.Terminal() && (ctx.Err() != nil || progress.IsClosedPipe(err)) {
		fmt.Fprintf(r.ui.Stderr, "%s continues.\n%s\n", id,
			r.ui.Rewrite("  follow it:  agent job status -watch "+runArgs+"\n  stop it:    agent job stop "+runArgs))
		if timedOut(ctx) {
			return exit.Errorf(exit.TimedOut, "%s has not ended within %s", id, r.timeout)
		}
		return &exit.Error{Code: exit.Interrupted}
	}
	if err != nil && !progress.IsClosedPipe(err) {
		if !s.Status.Terminal() {
			r.ui.Warnf("run %s was submitted, but cannot be followed", id)
		}
		return err
	}
	return r.finish(ctx, client, s)
}

// runLocal runs a job on an agent that exists only for it. An interrupt cancels the run.
func (r *submitter) runLocal(ctx context.Context, agent *localagent.Agent, job *sheaf.Job) error {
	client := agent.Client
	r.agent = agent
	r.ui.Rewriter = nil // hints need no -region
	if job.Parallelism != nil && job.Parallelism.Constant > 0 {
		// The agent's only client enforces this limit. That way it has further partitions queued, and starts the next immediately.
		unlimited := *job
		unlimited.Parallelism = nil
		job = &unlimited
	}
	if err := upload.ResolveLocal(ctx, client, job); err != nil {
		return err
	}
	placement, err := client.Plan(ctx, *job)
	if err == nil {
		err = plan.CheckPlacement(placement)
	}
	if err != nil {
		return err
	}
	r.ui.WarnEscaped(placement.Warnings...)
	r.untune = localexec.Tune() // before any task starts
	reply, err := r.submit(ctx, client, job)
	if err != nil {
		return err
	}
	watchCtx, cancel := r.withTimeout(ctx)
	defer cancel()
	s, err := r.watch(watchCtx, client, string(reply.Run.ID))
	ended := s.Status.Terminal()
	if ended {
		// The tuning is for starting programs. It slows down the writing of the result, which waits for the disk.
		r.untune()
	}
	if err != nil && !ended {
		if _, stopErr := client.Stop(context.WithoutCancel(ctx), string(reply.Run.ID)); stopErr != nil {
			return errors.Join(err, stopErr)
		}
	}
	switch {
	case err == nil, ended && progress.IsClosedPipe(err):
		return r.finish(ctx, client, s)
	case ended:
		return err
	case progress.IsClosedPipe(err):
		return exit.Errorf(exit.Cancelled, "standard output was closed: the run was stopped")
	case timedOut(watchCtx):
		return exit.Errorf(exit.TimedOut, "the run has not ended within %s and was stopped", r.timeout)
	case watchCtx.Err() != nil:
		return exit.Errorf(exit.Cancelled, "interrupted: the run was stopped")
	}
	return err
}

// printsTaskOutput reports whether the flags request the output of tasks on stdout.
func (r *submitter) printsTaskOutput() bool {
	return !r.ui.Structured() && (r.unordered || r.discardsResult())
}

// discardsResult reports whether the result ends with the temporary agent.
func (r *submitter) discardsResult() bool {
	return r.local && r.dir == ""
}

// watch follows a run until it ends.
func (r *submitter) watch(ctx context.Context, client *api.Client, run string) (sheaf.RunSummary, error) {
	if !r.printsTaskOutput() {
		return progress.Watch(ctx, r.ui, client, run)
	}
	// Copying a long log takes an eighth longer in a tuned process.
	return progress.WatchOutput(ctx, r.ui, client, run, progress.OutputOptions{Unordered: r.unordered, BeforeLongLog: r.untune})
}

// finish downloads the result if -o is set, prints how the run ended, and returns its outcome.
func (r *submitter) finish(ctx context.Context, client *api.Client, s sheaf.RunSummary) (err error) {
	id := string(s.ID)
	d := download.Downloader{UI: r.ui, Conn: r.conn, Client: client}
	runArgs := r.conn.RunArgs(s.ID)
	if r.local {
		d.OpenLocal, runArgs = r.agent.OpenOutput, ""
	}
	if r.dir != "" && s.Status != sheaf.RunCancelled {
		isMerged := s.Status != sheaf.RunFailed || s.ResultSHA != ""
		err = d.Write(ctx, id, r.dir, download.Options{Partial: !isMerged, Flat: r.flat})
		if r.local && s.KeepOutput { // the outputs of failed attempts would be deleted with the agent
			dir := filepath.Join(r.dir, result.FailedDir)
			sum, failedErr := d.WriteFailed(ctx, id, dir, nil)
			err = errors.Join(err, failedErr)
			if sum.Files > 0 {
				r.ui.Hintf("%s: %s of failed attempts", dir, output.Count(sum.Files, "file"))
			}
		}
	}
	if r.printsTaskOutput() || r.discardsResult() {
		err = errors.Join(err, progress.PrintReduce(ctx, r.ui, client, s))
	}
	progress.FetchLogGaps(ctx, client, &s)
	if ok, printErr := r.ui.Encode(s, id); ok {
		progress.PrintProblems(r.ui, s, runArgs)
		return errors.Join(err, printErr, exit.ForRun(s.RunStub))
	}
	progress.PrintOutcome(r.ui, r.ui.Stderr, s, runArgs)
	if len(s.Failures) > 0 {
		r.builder.HintUnsentFiles()
	}
	if r.dir == "" && s.Status == sheaf.RunSucceeded && !r.local {
		r.ui.Hintf("logs: agent job logs %s · whole result: agent job results %s -o DIR", runArgs, runArgs)
	}
	return errors.Join(err, exit.ForRun(s.RunStub))
}
