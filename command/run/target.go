package run

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/plan"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/command/upload"
	"github.com/sheaf-run/agent/internal/launcher"
	"github.com/sheaf-run/agent/sheaf"
)

// localName is the value of -on for this machine.
const localName = "local"

// target is where the tasks run.
type target interface {
	// open checks that the target can run tasks. Only concurrency may be called before it, and close must follow its success.
	open(ctx context.Context) error
	close()
	// concurrency returns how many tasks run at a time without -j.
	concurrency() int
	// describe completes the description of the plan's job, and makes its files available. configure finishes the job.
	describe(ctx context.Context, spec *flagjob.InPlace) (configure func(*sheaf.Job), err error)
	// run submits a job and calls follow. When it returns, no local task is running, and remote ones are being stopped.
	run(ctx context.Context, job *sheaf.Job, follow func(context.Context, submission) error) error
}

// submission is a run on a target.
type submission struct {
	client *api.Client
	id     string
	// beforeLongLog, if set, is called before a long log is copied.
	beforeLongLog func()
	// beforeStop, if set, is called before the run is stopped.
	beforeStop func(context.Context)
	// spool is set if nodes can be lost. See progress.Follower.
	spool func() (prefix string, err error)

	// These are nil if tasks write directly to their places.
	prefetch func(context.Context, []api.Ended)
	// receive brings the files of a successful partition to this machine, calls commitOut, and returns its result.
	receive func(e api.Ended, commitOut func() ([]string, error)) ([]string, error)
	// isStale reports whether a received partition has read an older version of one of its items.
	isStale func(partition int) bool
}

func (r *Runner) newTarget() (target, error) {
	if hosts, ok := strings.CutPrefix(r.taskFlags.on, sshPrefix); ok {
		return r.newSSHTarget(hosts)
	}
	switch r.taskFlags.on {
	case localName:
		return localTarget{r}, nil
	case clusterName:
		return r.newClusterTarget(func(context.Context) (*api.Client, error) { return r.Conn.Client() }), nil
	case slurmName:
		return r.newSlurmTarget(), nil
	}
	return nil, exit.Usagef("-on %q: there is no such target\nwrite local, ssh:HOST,HOST, slurm or cluster", r.taskFlags.on)
}

// sender returns the transport of a run whose tasks work on copies, or nil.
func (r *Runner) sender() (u *uploads) {
	if t, ok := r.target.(remoteTarget); ok {
		u, _ = t.cluster().transport.(*uploads)
	}
	return u
}

// localTarget runs tasks in place, through an agent in this process.
type localTarget struct{ *Runner }

func (t localTarget) open(context.Context) error { return nil }

func (t localTarget) close() {}

func (t localTarget) concurrency() int { return localagent.Cores() / t.taskFlags.cores }

func (t localTarget) describe(_ context.Context, spec *flagjob.InPlace) (func(*sheaf.Job), error) {
	if t.plan == nil && t.out != nil {
		t.command.SetOutDir(sheaf.EscapeTemplate(t.forCommand(t.outLink(""))) + "${partition.index}")
	} else if t.command.UsesOut() && !t.command.NeedsRelativeOut() {
		t.out.UseAbsolutePaths()
	}
	configure := func(job *sheaf.Job) {
		job.Task.Resources = localagent.ShellResources(t.taskFlags.cores, t.taskFlags.memory)
	}
	return configure, t.describeCommand(spec)
}

func (t localTarget) run(ctx context.Context, job *sheaf.Job, follow func(context.Context, submission) error) error {
	shell := &localagent.Shell{Env: os.Environ(), Cores: t.taskFlags.jobs * t.taskFlags.cores, OnSetup: t.reportSetup}
	if t.once() {
		shell.Stdin, _ = t.UI.Stdin.(*os.File)
	}
	if t.command.UsesOut() {
		shell.BeforeAttempt = t.prepareOut
	}
	var late lateOutput
	shell.OnLateOutput = late.add
	defer t.printLate(&late)
	t.providePieces(ctx, shell)
	if err := t.useLocalCheckpoints(job, shell); err != nil {
		return err
	}
	opts := localagent.Options{Shell: shell}
	state, err := statedir.OpenTemporary()
	if err == nil { // otherwise only `last` does not work
		defer state.Close()
		opts.DataDir = state.AgentDir()
	}
	return t.WithAgent(ctx, job, opts, func(a *localagent.Agent) error {
		if err := upload.Resolve(ctx, a.Client, job, nil); err != nil { // a large lock file
			return err
		}
		if err := t.checkFit(ctx, a.Client, job); err != nil {
			return err
		}
		untune := launcher.Tune() // before any task starts
		defer untune()
		id := sheaf.NewRunID(job.Name)
		t.findURLs = newURLFinder(ctx, a.Client, string(id))
		reply, err := a.Client.Submit(ctx, api.SubmitRequest{ID: id, Job: *job})
		if err != nil {
			return err
		}
		if job.Split.Rows != nil {
			job.Split.Rows.Packed = nil // the agent has its own copy, which is compressed
		}
		if state != nil {
			state.SaveLast(reply.Run, a.Address)
		}
		defer a.AwaitTasks(ctx)
		return follow(ctx, submission{client: a.Client, id: string(reply.Run.ID), beforeLongLog: untune, beforeStop: a.Flush})
	})
}

// checkFit returns an error if this machine cannot give a task what the flags request. The run would wait forever.
func (t localTarget) checkFit(ctx context.Context, client *api.Client, job *sheaf.Job) error {
	f := &t.taskFlags
	if cores := localagent.Cores(); f.jobs == 0 && f.cores > cores {
		return exit.Errorf(exit.Unplaced, "-cores %d: you may use only %s of this machine\nlower -cores, or add -j 1 to run anyway",
			f.cores,
			output.Count(cores, "core"))
	}
	probe := *job // without the rows, which may be many
	probe.Count, probe.Split, probe.Inputs, probe.Task.Env, probe.Task.Config = 1, nil, nil, nil, map[string]any{"command": "true"}
	probe.Task.Worker = nil
	t.applyImage(&probe, nil)
	placement, err := client.Plan(ctx, probe)
	if err != nil {
		return err
	}
	var requests []string
	if f.memory > 0 {
		requests = append(requests, "-memory "+f.memoryText)
	}
	if f.gpus > 0 {
		requests = append(requests, fmt.Sprint("-gpus ", f.gpus))
	}
	if placement.Eligible > 0 || len(requests) == 0 {
		return plan.CheckPlacement(placement)
	}
	message := "this machine cannot run a task with " + strings.Join(requests, " and ")
	for _, reason := range placement.Obstacles {
		message += "\n  " + output.Escape(reason.What)
	}
	return &exit.Error{Code: exit.Unplaced, Msg: message}
}
