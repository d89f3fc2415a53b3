// Package run implements `agent run`: a command on many items, with the defaults of a shell.
//
// This package has only the sequence of the steps. Each step is a package below it that takes values and returns one. DESIGN.md draws
// them.
package run

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/feed"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/software"
	"github.com/sheaf-run/agent/command/target/containerd"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
)

// Bind adds the flags to the command of env, and returns the function that runs it.
func Bind(env execution.Env) func(c *cobra.Command, args []string) error {
	flags, on := request.Bind(env.Command.Flags()), bindTargets(env.Command.Flags())
	env.Builder.BindVariables(env.Command)
	env.Builder.Params.Bind(env.Command)
	return func(c *cobra.Command, args []string) error {
		kind, argument, err := on.selected()
		if err != nil {
			return err
		}
		req, err := flags.Parse(env.UI, c, args, kind.Traits, on.forJobspecs())
		if err != nil {
			return err
		}
		on.warnIgnored(env, kind)
		if req.Image.Driver == request.Containerd {
			kind = containerd.Kind
			req = req.WithTarget(kind.Traits)
		}
		if req.Tasks.StartInterval > 0 && !req.On.Local {
			return exit.Usagef("-rate works only for tasks on this machine, and not under containerd\nlimit them with -j")
		}
		return withPage(c.Context(), env, req, func(env execution.Env) error {
			return withStatus(c.Context(), env, req, func(ctx context.Context, env execution.Env) error {
				return explainLowSpace(req, run(ctx, env, req, kind, argument))
			})
		})
	}
}

// run runs the jobs of a jobspec, a feed or a command on a target.
func run(ctx context.Context, env execution.Env, req *request.Request, kind execution.Kind, argument string) error {
	linger := env.Linger
	if req.Feed { // it lingers once for all its runs
		feed.EncodeRemedies(env.UI)
		env.Linger = func(context.Context) func() { return func() {} }
	}
	t, err := kind.New(env, req, argument)
	if err != nil {
		return err
	}
	if bucket := req.Output.Bucket; bucket != nil && !req.Output.DryRun {
		if err := bucket.CheckWritable(ctx); err != nil {
			return err
		}
	}
	if req.Jobspec.File != "" {
		ignored.Jobspec.Warn(env.UI, env.Command)
		return t.RunJobspec(ctx)
	}
	if err := req.Resume.ListObjects(ctx); err != nil {
		return err
	}
	tools, err := software.Load(env.UI, req)
	if err != nil {
		return err
	}
	calls := feed.NewCallLog(env.UI, req)
	defer calls.Close() // once the target has stopped the workers
	if !req.Output.DryRun {
		if err := t.Open(ctx); err != nil {
			return err
		}
		defer t.Close()
	}
	req.WarnIgnoredOnTarget(env.UI, env.Command)
	if req.Feed {
		defer linger(ctx)()
		return feed.Serve(ctx, env.UI, req, tools, t, calls)
	}
	return runCommand(ctx, env, req, tools, t)
}
