// Package submit submits jobs, pipelines and standing jobs for the commands that start runs.
package submit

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
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// Submitter submits a run, follows it and fetches its result.
type Submitter struct {
	UI      *output.UI
	Conn    *connection.Settings
	Builder *flagjob.Builder
	Start   pipeline.StartFunc // for -local

	// The values of flags.
	Dir                   string
	Timeout               time.Duration
	Detach, Hold          bool
	Local, PrintOnly, Now bool
	Flat, Unordered       bool
	id                    string
	rerun                 bool

	agent     *localagent.Agent // of a local run; later commands cannot reach it
	keepsRuns bool              // that agent has a state
	untune    func()            // if set, it undoes the tuning of this process for short programs
	waited    time.Duration     // for equal runs; it counts towards Timeout
}

// Bind adds the flags of all commands that start a run.
func (r *Submitter) Bind(f *pflag.FlagSet) {
	f.BoolVar(&r.Detach, "detach", false, "start the run, print its ID, and exit")
	f.BoolVar(&r.Hold, "hold", false, "create the run paused; agent job release starts it; implies -detach")
	f.BoolVar(&r.rerun, "rerun", false, "reuse no outputs of earlier runs")
	f.StringVar(&r.Dir, "o", "", "write the result to this `DIR`")
	f.StringVar(&r.id, "id", "", "the run's `ID`; repeated commands with the same ID create only one run")
	f.DurationVar(&r.Timeout, "timeout", 0, "stop waiting after this time")
}

// WithTimeout applies -timeout.
func (r *Submitter) WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if r.Timeout > 0 {
		return context.WithTimeout(ctx, r.Timeout-r.waited)
	}
	return context.WithCancel(ctx)
}

// TimedOut distinguishes a timeout from an interrupt.
func TimedOut(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), context.DeadlineExceeded)
}

// RunOnCluster submits a job to its home region, and follows the run.
func (r *Submitter) RunOnCluster(ctx context.Context, job *sheaf.Job) error {
	client, err := r.Conn.HomeClient(ctx, job)
	if err != nil {
		return err
	}
	if err := r.Upload(ctx, client, job); err != nil {
		return err
	}
	if err := r.awaitEqualRuns(ctx, client, job); err != nil {
		return err
	}
	if r.needsPlan(job) {
		placement, err := client.Plan(ctx, *job)
		if err == nil { // the submission reports errors
			r.UI.WarnEscaped(placement.Warnings...)
		}
	}
	reply, err := r.submit(ctx, client, job)
	if err != nil {
		return err
	}
	return r.follow(ctx, client, reply)
}

// needsPlan reports whether the agent may have warnings about a job that following its run would not show.
func (r *Submitter) needsPlan(job *sheaf.Job) bool {
	dependsOnNodes := len(jobspec.NamedMounts(job)) > 0 || len(jobspec.NodeAttributes(job)) > 0
	return dependsOnNodes || listsDirectory(job) || (r.Detach && readsResults(job))
}

// listsDirectory reports whether a split or trigger of a job may list a directory of the nodes.
func listsDirectory(job *sheaf.Job) bool {
	isDirectory := func(in sheaf.Input) bool { return strings.HasPrefix(in.Source, "file://") }
	return (job.Split != nil && job.Split.Columns() == nil || job.Trigger != nil) && slices.ContainsFunc(job.Inputs, isDirectory)
}

// Upload sends the files that a job needs from this machine.
func (r *Submitter) Upload(ctx context.Context, client *api.Client, job *sheaf.Job) error {
	if r.Builder.Uploads() {
		if err := upload.ResolvePrograms(ctx, client, job, upload.Printers(r.UI.Stderr)); err != nil {
			return err
		}
	}
	return upload.Resolve(ctx, client, job, upload.Printers(r.UI.Stderr))
}

// readsResults reports whether a job reads the result of another run.
func readsResults(job *sheaf.Job) bool {
	return slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool {
		_, _, ok := sheaf.CutResult(in.Source)
		return ok
	})
}

// follow shows the progress of a submitted run, and returns its outcome. With -detach it only prints the run's ID.
func (r *Submitter) follow(ctx context.Context, client *api.Client, reply api.SubmitReply) error {
	id := string(reply.Run.ID)
	runArgs := r.Conn.RunArgs(reply.Run.ID)
	r.Conn.SaveLastRun(reply.Run)
	r.UI.WarnEscaped(reply.Warning)
	if r.Detach {
		if ok, err := r.UI.Encode(reply.Run, id); ok {
			return err
		}
		r.UI.Println(id)
		r.Builder.HintUnsentFiles()
		if r.Hold {
			r.UI.Hintf("the run is paused; to start it: agent job release %s", runArgs)
		} else {
			r.UI.Hintf("to follow it: agent job status -watch %s", runArgs)
		}
		return nil
	}
	ctx, cancel := r.WithTimeout(ctx)
	defer cancel()
	s, err := r.Watch(ctx, client, id)
	if !s.Status.Terminal() && (ctx.Err() != nil || progress.IsClosedPipe(err)) {
		commands := "  follow it:  agent job status -watch " + runArgs + "\n  stop it:    agent job stop " + runArgs
		if r.Dir != "" {
			commands += "\n  get -o:     " + r.resultsCommand(reply.Run.ID, r.Dir)
		}
		fmt.Fprintf(r.UI.Stderr, "%s continues.\n%s\n", id, r.UI.Rewrite(commands))
		if TimedOut(ctx) {
			return exit.Errorf(exit.TimedOut, "%s has not ended within %s", id, r.Timeout)
		}
		return &exit.Error{Code: exit.Interrupted}
	}
	if err != nil && !progress.IsClosedPipe(err) {
		if !s.Status.Terminal() {
			r.UI.Warnf("run %s was submitted, but cannot be followed", id)
		}
		return err
	}
	return r.Finish(ctx, client, s)
}

// resultsCommand returns the command that writes the result of a run to a directory once the run has ended.
func (r *Submitter) resultsCommand(id sheaf.RunID, dir string) string {
	runArgs := r.Conn.RunArgs(id)
	command := fmt.Sprintf("agent job wait %s && agent job results %[1]s -o %s", runArgs, phrase.ShellQuote(dir))
	if r.Flat {
		command += " -flat"
	}
	return command
}

// printsTaskOutput reports whether the flags request the output of tasks on stdout.
func (r *Submitter) printsTaskOutput() bool {
	return !r.UI.Structured() && (r.Unordered || r.discardsResult())
}

// discardsResult reports whether the result ends with the temporary agent.
func (r *Submitter) discardsResult() bool {
	return r.Local && r.Dir == ""
}

// Watch follows a run until it ends.
func (r *Submitter) Watch(ctx context.Context, client *api.Client, run string) (sheaf.RunSummary, error) {
	if !r.printsTaskOutput() {
		return progress.Watch(ctx, r.UI, client, run)
	}
	// Copying a long log takes an eighth longer in a tuned process.
	return progress.WatchOutput(ctx, r.UI, client, run, progress.OutputOptions{Unordered: r.Unordered, BeforeLongLog: r.untune})
}

// Finish downloads the result if -o is set, prints how the run ended, and returns its outcome.
func (r *Submitter) Finish(ctx context.Context, client *api.Client, s sheaf.RunSummary) (err error) {
	id := string(s.ID)
	d := download.Downloader{UI: r.UI, Conn: r.Conn, Client: client}
	runArgs := r.Conn.RunArgs(s.ID)
	if r.Local {
		d, runArgs = r.localDownloader(), ""
	}
	if r.Dir != "" && s.Status != sheaf.RunCancelled {
		isMerged := s.Status != sheaf.RunFailed || s.ResultSHA != ""
		err = d.Write(ctx, id, r.Dir, download.Options{Partial: !isMerged, Flat: r.Flat})
		if r.Local && s.KeepOutput { // the outputs of failed attempts would be deleted with the agent
			dir := filepath.Join(r.Dir, result.FailedDir)
			sum, failedErr := d.WriteFailed(ctx, id, dir, nil)
			err = errors.Join(err, failedErr)
			if sum.Files > 0 {
				r.UI.Hintf("%s: %s of failed attempts", dir, phrase.Count(sum.Files, "file"))
			}
		}
	}
	if r.printsTaskOutput() || r.discardsResult() {
		err = errors.Join(err, progress.PrintReduce(ctx, r.UI, client, s))
	}
	progress.FetchLogGaps(ctx, client, &s)
	if ok, printErr := r.UI.Encode(s, id); ok {
		progress.PrintProblems(r.UI, s, runArgs)
		return errors.Join(err, printErr, exit.ForRun(s.RunStub))
	}
	progress.PrintOutcome(r.UI, r.UI.Stderr, s, runArgs)
	if len(s.Failures) > 0 || s.Reduce != nil && s.Reduce.State == sheaf.PartitionFailed {
		r.Builder.HintUnsentFiles()
	}
	if r.Dir == "" && s.Status == sheaf.RunSucceeded && !r.Local {
		r.UI.Hintf("logs: agent job logs %s · whole result: agent job results %s -o DIR", runArgs, runArgs)
	}
	return errors.Join(err, exit.ForRun(s.RunStub))
}
