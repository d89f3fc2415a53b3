package run

import (
	"context"

	"github.com/sheaf-run/agent/command/job/localstatus"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/sheaf"
)

// maxCommandBytes limits the command that a status shows. The shell may have expanded a glob.
const maxCommandBytes = 1 << 10

// withStatus calls run while the command keeps its status file, through which `agent job` finds and stops it. With -detach it starts the
// command again in the background instead, where it gets here a second time.
func withStatus(ctx context.Context, env target.Env, req *request.Request, run func(context.Context, target.Env) error) error {
	if req.Output.DryRun && !req.Remote.Detach {
		ignored.DryRun.Warn(env.UI, env.Flags)
	}
	if req.Feed || req.Output.DryRun || req.Remote.Detach {
		return run(ctx, env)
	}
	path := localrun.TakeRecord()
	if req.Background && path == "" {
		return localstatus.Detach(ctx, env.UI, req.MayReadStdin())
	}
	isDetached := path != "" // also on the host of -via
	if !isDetached {
		var err error
		if path, err = localrun.Create(); err != nil { // then the run only cannot be found
			return run(ctx, env)
		}
	}

	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	command := output.Retype(append([]string{env.UI.Program}, env.UI.Args...))
	info := localrun.Info{Command: sheaf.Shorten(command, maxCommandBytes), Detached: isDetached, OnCluster: req.On.Standing}
	env.Status = localrun.Start(path, info, interrupt)
	err := run(ctx, env)
	defer env.Status.Finish(localstatus.Failure(err))
	if req.Background { // `agent job attach` stops reading at the last status
		return printNow(env.UI, err)
	}
	return err
}

// printNow prints an error before the command ends, and returns a silent one with its exit code.
func printNow(ui *output.UI, err error) error {
	if err == nil || err.Error() == "" {
		return err
	}
	ui.Error("error: ", err)
	return &exit.Error{Code: exit.Code(err)}
}
