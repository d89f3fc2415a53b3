package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/launcher"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

type runFlags struct {
	variables
	quick   quickJob
	files   fileFlags
	rows    rowFlags
	params  paramFlags
	detach  bool
	local   bool
	dir     string
	flat    bool
	id      string
	timeout time.Duration
	rerun   bool
	now     bool
	hold    bool

	unordered bool
}

func (e *env) jobRun() *cobra.Command {
	var f runFlags
	c := &cobra.Command{
		Use: "run FILE | run [-image IMG|-wasm FILE] [flags] -- CMD...", Short: "Run a job",
		Long: "Submits a jobspec (- reads stdin), shows the run's progress, and exits with its outcome. Ctrl-C detaches: the run continues.\n" +
			"-local needs no cluster: it starts a temporary agent for the run. Without a file, flags and a command define the job.\n" +
			"With a file, flags override it: -input replaces the input with the same mount, -output and -env those with the same name.\n\n" +
			placeholderHelp + "\n\n" + exitHelp,
		Example: "  agent job run job.hcl -o result\n" +
			"  agent job run -local -count 3 -- sh -c 'echo Partition=$SHEAF_PARTITION_INDEX'\n" +
			"  agent job run -local -input ./logs:/in -glob '/**/*.log' -each -- sha256sum {}\n" +
			"  agent job run -local -sweep lr=0.1,0.01 -sweep seed=1..20 -- ./train.py --lr {lr} --seed {seed}\n" +
			"  agent job run -image docker.io/library/alpine:3 -input ./data:/in -glob '/*.csv' -- sh -c 'wc -l /in/*'",
		RunE: func(c *cobra.Command, args []string) error {
			job, err := e.jobOf(c, args, &f)
			if err != nil {
				return err
			}
			if err := f.rows.change(job); err != nil {
				return err
			}
			f.files.resultDir = f.dir
			if err := f.files.change(e, job, f.quick.given(), f.local); err != nil {
				return err
			}
			if err := e.checkFlags(c, &f); err != nil {
				return err
			}
			e.checkJobFlags(c, job, &f)
			e.warnAboutJob(job, f.quick.given(), f.params)
			defer e.warnUnreadStdin(&f) // by then a program that writes to it has started
			if !f.local {
				e.inNamespace(job)
				e.follow(job)
			}
			if f.quick.print {
				return e.printJob(job, &f, args)
			}
			if f.local {
				inheritPath(job)
			} else if f.quick.given() {
				e.warnOtherProgram(&job.Task)
			}
			if job.Stands() {
				return e.keepStanding(c, job, &f)
			}
			if job, err = f.params.apply(job); err != nil {
				return err
			}
			if err := e.checkRunDir(job, &f); err != nil {
				return err
			}
			if f.local {
				return runWithLocal(e, c.Context(), job, func(ctx context.Context, client *api.Client) error {
					return e.runLocal(ctx, client, job, f)
				})
			}
			client, err := e.homeOf(c.Context(), job)
			if err != nil {
				return err
			}
			return e.run(c.Context(), client, job, f)
		},
	}
	f.bind(c)
	f.quick.bind(c)
	f.files.bind(c.Flags())
	f.rows.bind(c)
	f.params.bind(c)
	c.Flags().BoolVar(&f.detach, "detach", false, "submit the job, print the run's ID, and exit")
	c.Flags().BoolVar(&f.local, "local", false, "start a temporary agent for this run")
	c.Flags().StringVar(&f.dir, "o", "", "write the result to this `DIR`")
	c.Flags().BoolVar(&f.flat, "flat", false, "with -o, "+flatHelp)
	c.Flags().StringVar(&f.id, "id", "", "the run's `ID`; repeated submissions with the same ID create only one run")
	c.Flags().DurationVar(&f.timeout, "timeout", 0, "stop waiting after this time")
	c.Flags().BoolVar(&f.unordered, "unordered", false, "print the output of each partition when it ends, not in the order of partitions")
	c.Flags().BoolVar(&f.hold, "hold", false, "submit the run paused; agent job release starts it; implies -detach")
	c.Flags().BoolVar(&f.now, "now", false, "for a job with a schedule: start a run now, too")
	c.Flags().BoolVar(&f.rerun, "rerun", false, "reuse no outputs of earlier runs")
	return c
}

// runWithLocal is a variable so that tests can see what -local submits.
var runWithLocal = (*env).withLocal

// jobOf returns the job that the file or the flags define.
func (e *env) jobOf(c *cobra.Command, args []string, f *runFlags) (*sheaf.Job, error) {
	f.detach = f.detach || f.hold
	if f.local && f.hold {
		return nil, usage("-local and -hold cannot be combined: nobody could release the run")
	}
	if f.local && f.detach {
		return nil, usage("-local and -detach cannot be combined: a local run ends with its command")
	}
	dash := c.ArgsLenAtDash()
	if err := f.rows.check(args); err != nil {
		return nil, err
	}
	var err error
	if f.quick.rows, err = e.rowsOf(c.Context(), f.rows); err != nil {
		return nil, err
	}
	if dash == 0 && !f.quick.given() && !isJobspec(args) {
		f.quick.exec = true
	}
	f.quick.warn = e.warn
	if f.quick.given() {
		if len(args) > 0 && dash != 0 {
			return nil, usage("unexpected argument %q: the command goes after --, and -image, -wasm and -exec take no jobspec", args[0])
		}
		return f.quick.job(args, c.Flags())
	}
	if dash > 0 || len(args) != 1 {
		return nil, usage("`agent job run` takes one file, or -- and a command\nusage: %s", c.UseLine())
	}
	job, err := e.load(c.Context(), args[0], f.variables)
	if err != nil {
		return nil, err
	}
	f.quick.jobspec = e.jobspec
	return job, f.quick.change(job, c.Flags())
}

// isJobspec reports whether the arguments after -- name a jobspec instead of a command: a single file that has the name
// of one, or that cannot be executed.
func isJobspec(args []string) bool {
	if len(args) != 1 {
		return len(args) == 0
	}
	switch filepath.Ext(args[0]) {
	case ".hcl", ".json":
		return true
	}
	info, err := os.Stat(args[0])
	return args[0] == "-" || err == nil && info.Mode().IsRegular() && info.Mode()&0o111 == 0 && !isScript(args[0])
}

// checkFolder returns an error if no result can be written to dir, which need not exist yet.
func checkFolder(dir string) error {
	if dir == "" {
		return nil
	}
	for at := filepath.Clean(dir); ; at = filepath.Dir(at) {
		info, err := os.Stat(at)
		switch {
		case errors.Is(err, os.ErrNotExist) && at != filepath.Dir(at):
			continue
		case errors.Is(err, syscall.ENOTDIR):
			continue
		case err != nil:
			return usage("write the result to %q: %v", dir, err)
		case !info.IsDir():
			return usage("write the result to %q: %s is not a folder\nname a folder with -o; it need not exist", dir, at)
		case !writable(at):
			return usage("write the result to %q: no permission to write to %s\nname another folder with -o", dir, at)
		}
		return nil
	}
}

func (f *runFlags) request(job *sheaf.Job) api.SubmitRequest {
	id := sheaf.RunID(f.id)
	if id == "" {
		id = api.NewRunID(job.Name)
	}
	return api.SubmitRequest{ID: id, Hold: f.hold, Rerun: f.rerun, Job: *job}
}

// run submits a job to a cluster and waits until it ends.
func (e *env) run(ctx context.Context, c *api.Client, job *sheaf.Job, f runFlags) error {
	if len(jobspec.NamedMounts(job)) > 0 || len(jobspec.NodeAttributes(job)) > 0 || f.detach && readsResults(job) {
		if plan, err := c.Plan(ctx, *job); err == nil { // the submission reports errors
			e.warnings(plan)
		}
	}
	got, err := e.submit(ctx, c, f.request(job))
	if err != nil {
		return err
	}
	return e.followRun(ctx, c, got, f)
}

// followRun shows the progress of a submitted run, and ends with its outcome.
func (e *env) followRun(ctx context.Context, c *api.Client, got api.SubmitReply, f runFlags) error {
	e.rememberLast(got.Run)
	if got.Warning != "" {
		e.warn(printable(got.Warning))
	}
	if f.detach {
		if ok, err := e.shaped(got.Run, string(got.Run.ID)); ok {
			return err
		}
		fmt.Fprintln(e.out, got.Run.ID)
		e.adviseFiles()
		if f.hold {
			e.hint("the run is paused; to start it: agent job release %s", e.named(got.Run.ID))
			return nil
		}
		e.hint("to follow it: agent job status -watch %s", e.named(got.Run.ID))
		return nil
	}
	if f.timeout > 0 {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, f.timeout)
		defer stop()
	}
	s, err := e.watchRun(ctx, c, string(got.Run.ID), f)
	if !s.Status.Terminal() && (ctx.Err() != nil || closedOutput(err)) {
		fmt.Fprintf(e.err, "%s continues.\n%s\n",
			got.Run.ID, e.next(fmt.Sprintf("  follow it:  agent job status -watch %s\n  stop it:    agent job stop %s",
				e.named(got.Run.ID), e.named(got.Run.ID))))
		if timedOut(ctx) {
			return &outcome{code: ExitTimedOut, text: fmt.Sprintf("%s has not ended within %s", got.Run.ID, f.timeout)}
		}
		return &outcome{code: exitInterrupts}
	}
	if err != nil && !closedOutput(err) {
		if !s.Status.Terminal() {
			e.warn(fmt.Sprintf("run %s was submitted, but cannot be followed", got.Run.ID))
		}
		return err
	}
	return e.finish(ctx, c, s, f.dir, f.flat)
}

// runLocal runs a job on an agent that exists only for it. An interrupt cancels the run.
func (e *env) runLocal(ctx context.Context, c *api.Client, job *sheaf.Job, f runFlags) error {
	e.ephemeral = true
	if p := job.Parallelism; p != nil && p.Constant > 0 {
		// The agent's only client keeps this limit. So it has further partitions at hand, and starts the next one at once.
		unlimited := *job
		unlimited.Parallelism = nil
		job = &unlimited
	}
	plan, err := c.Plan(ctx, *job)
	if err != nil {
		return err
	}
	if plan.Eligible == 0 {
		return unplaced(plan)
	}
	e.warnings(plan)
	e.untune = launcher.Tune() // before any task starts
	got, err := e.submit(ctx, c, f.request(job))
	if err != nil {
		return err
	}
	waiting := ctx
	if f.timeout > 0 {
		var stop context.CancelFunc
		waiting, stop = context.WithTimeout(ctx, f.timeout)
		defer stop()
	}
	s, err := e.watchRun(waiting, c, string(got.Run.ID), f)
	ended := s.Status.Terminal()
	if ended { // writing the result waits for the disk
		e.untune()
	}
	if err != nil && !ended {
		if _, stopErr := c.Stop(context.WithoutCancel(ctx), string(got.Run.ID)); stopErr != nil {
			return errors.Join(err, stopErr)
		}
	}
	switch {
	case err == nil, ended && closedOutput(err):
		return e.finish(ctx, c, s, f.dir, f.flat)
	case ended:
		return err
	case closedOutput(err):
		return &outcome{code: ExitCancelled, text: "standard output was closed: the run was stopped"}
	case timedOut(waiting):
		return &outcome{code: ExitTimedOut, text: fmt.Sprintf("the run has not ended within %s and was stopped", f.timeout)}
	case waiting.Err() != nil:
		return &outcome{code: ExitCancelled, text: "interrupted: the run was stopped"}
	}
	return err
}

// watchRun follows a run until it ends, and prints the output of its tasks if the flags ask for it.
func (e *env) watchRun(ctx context.Context, c *api.Client, run string, f runFlags) (sheaf.RunSummary, error) {
	if e.forPrograms() || !f.unordered && (!f.local || f.dir != "") {
		return e.watch(ctx, c, run)
	}
	e.printsOutput = true
	return e.watchOutput(ctx, c, run, f.unordered)
}

func unplaced(p api.PlanReply) error {
	text := "the job cannot be placed"
	for _, r := range p.Obstacles {
		text += "\n  " + obstacle(r)
	}
	return &outcome{code: ExitUnplaced, text: text}
}

// obstacle formats a reason with the number of nodes that it applies to.
func obstacle(r api.Reason) string {
	if r.Nodes == 0 {
		return printable(r.What)
	}
	return counted(r.Nodes, "node") + ": " + printable(r.What)
}

// finish downloads the result if asked, prints how the run ended, and returns the exit code.
func (e *env) finish(ctx context.Context, c *api.Client, s sheaf.RunSummary, dir string, flat bool) error {
	var err error
	if dir != "" && s.Status != sheaf.RunCancelled {
		err = e.download(ctx, c, string(s.ID), dir, downloadOptions{partial: s.Status == sheaf.RunFailed && s.ResultSHA == "", flat: flat})
	}
	if dir != "" && e.ephemeral && s.KeepOutput && s.Status != sheaf.RunCancelled { // later they are gone
		folder := filepath.Join(dir, "failed")
		sum, failedErr := e.downloadFailed(ctx, c, string(s.ID), folder, nil)
		if err = errors.Join(err, failedErr); sum.Files > 0 {
			e.hint("%s: %s of failed attempts", folder, counted(int(sum.Files), "file"))
		}
	}
	if e.printsOutput || e.ephemeral && dir == "" {
		err = errors.Join(err, e.printReduce(ctx, c, s))
	}
	findGaps(ctx, c, &s)
	if ok, printErr := e.shaped(s, string(s.ID)); ok {
		return errors.Join(err, printErr, exitOf(s.RunStub))
	}
	e.conclude(e.err, s)
	if s.Partitions.Reused > 0 {
		if run, _, err := c.Run(ctx, string(s.ID), api.Read{}); err == nil && run.Job.Task.Driver == "exec" {
			e.hint("reuse compared the task, its inputs and the programs that it names, but not other files that they open; " +
				"-rerun runs everything again")
		}
	}
	if len(s.Failures) > 0 {
		e.adviseFiles()
	}
	if dir == "" && s.Status == sheaf.RunSucceeded && !e.ephemeral {
		e.hint("logs: agent job logs %s · whole result: agent job results %s -o DIR", e.named(s.ID), e.named(s.ID))
	}
	return errors.Join(err, exitOf(s.RunStub))
}

// conclude prints how a run ended, with the root cause first.
func (e *env) conclude(w io.Writer, s sheaf.RunSummary) {
	style := green
	if s.Status != sheaf.RunSucceeded {
		style = red
	}
	took := ""
	if s.Ended != nil {
		took = " in " + roundDuration(s.Ended.Sub(s.Submitted)).String()
	}
	fmt.Fprintf(w, "%s %s%s: %s\n", s.ID, e.colour(w, string(s.Status), style), took, countsText(s.Partitions))
	if s.Error != "" {
		fmt.Fprintln(w, block(s.Error, "  "))
	}
	for _, line := range regionLines(s, len(s.Regions), time.Now()) {
		fmt.Fprintln(w, " ", line)
	}
	if s.Published != "" {
		fmt.Fprintln(w, "published:", printable(s.Published))
	}
	if s.PublishedCID != "" {
		fmt.Fprintln(w, "cid:", printable(s.PublishedCID))
	}
	for _, text := range s.Warnings {
		fmt.Fprintln(w, "warning:", printable(text))
	}
	e.lostOutputs(w, s)
	e.gaps(w, s)
	if s.LeftFiles && s.Status == sheaf.RunSucceeded {
		e.hint("files that tasks leave in their working directory are not kept, nor those that they write to their inputs: " +
			"write to an output, or to the working directory with -collect")
	}
	e.failures(w, s)
	if len(s.Failures) > 0 && !e.ephemeral {
		again := "run them again:  agent job retry " + e.named(s.ID) + " -failed"
		if !slices.ContainsFunc(s.Failures, func(g sheaf.ErrorGroup) bool { return !g.InputChanged() }) {
			again = "to read the current files, submit the job again with agent job run"
		}
		e.hint("their stderr:    agent job logs %s -failed\nthe reason:      agent job explain %s/%d\n%s",
			e.named(s.ID), e.named(s.ID), firstFailed(s.Failures), again)
		if s.KeepOutput {
			e.hint("their outputs:   agent job results %s -failed -o DIR", e.named(s.ID))
		}
	}
}

func shorten(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n] + "…"
}

func roundDuration(d time.Duration) time.Duration {
	if d < 10*time.Second {
		return d.Round(time.Millisecond)
	}
	return d.Round(time.Second)
}

func countsText(p sheaf.PartitionCounts) string {
	text := ""
	for _, part := range []struct {
		n    int
		what string
	}{{p.Pending, "pending"}, {p.Assigned, "assigned"}, {p.Running, "running"}, {p.Succeeded, "succeeded"}, {p.Reused, "reused"},
		{p.Failed, "failed"}, {p.Cancelled, "cancelled"}} {
		if part.n > 0 {
			if text != "" {
				text += ", "
			}
			text += humanize.Comma(int64(part.n)) + " " + part.what
		}
	}
	if text == "" {
		return "no partitions"
	}
	return text
}
