package run

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/exit"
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
	// resources returns what each task reserves.
	resources() sheaf.Resources
	// run submits a job and calls follow. When it returns, no task is running.
	run(ctx context.Context, job *sheaf.Job, follow func(context.Context, submission) error) error
}

// submission is a run on a target.
type submission struct {
	client *api.Client
	id     string
	// beforeLongLog, if set, is called before a long log is copied.
	beforeLongLog func()
}

func (r *Runner) newTarget() (target, error) {
	if r.taskFlags.on != localName {
		return nil, exit.Usagef("-on %q: the only target so far is local\nto run on a cluster, use `agent job run`", r.taskFlags.on)
	}
	return localTarget{r}, nil
}

// localTarget runs tasks in place, through an agent in this process.
type localTarget struct{ *Runner }

func (t localTarget) resources() sheaf.Resources {
	return localagent.ShellResources(t.taskFlags.cores, t.taskFlags.memory)
}

func (t localTarget) run(ctx context.Context, job *sheaf.Job, follow func(context.Context, submission) error) error {
	shell := &localagent.Shell{Env: os.Environ(), Cores: t.taskFlags.jobs * t.taskFlags.cores, OnSetup: t.reportSetup}
	if t.once() {
		shell.Stdin, _ = t.UI.Stdin.(*os.File)
	}
	if t.command.UsesOut() {
		shell.BeforeAttempt = t.prepareOut
	}
	t.providePieces(ctx, shell)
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
		if state != nil {
			state.SaveLast(reply.Run, a.Address)
		}
		defer a.AwaitTasks(ctx)
		return follow(ctx, submission{client: a.Client, id: string(reply.Run.ID), beforeLongLog: untune})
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
