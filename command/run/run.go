// Package run implements `agent run`: a command on many items, with the defaults of a shell.
//
// This package has only the sequence of the steps. Each step is a package below it that takes values and returns one. DESIGN.md draws
// them.
package run

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/run/execution/cluster"
	"github.com/sheaf-run/agent/command/run/execution/local"
	"github.com/sheaf-run/agent/command/run/feed"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
)

// Bind adds the flags to a command, which has those of the targets, and returns the function that runs it.
func Bind(c *cobra.Command, env target.Env, on *target.Flags) func(c *cobra.Command, args []string) error {
	flags := request.Bind(c.Flags())
	env.Builder.BindVariables(c)
	env.Builder.Params.Bind(c)
	return func(c *cobra.Command, args []string) error {
		kind, argument, err := on.Selected()
		if err != nil {
			return err
		}
		req, err := flags.Parse(env.UI, c, args, kind.Traits, on.Names())
		if err != nil {
			return err
		}
		on.WarnIgnored(env, kind)
		if req.Image.Driver == request.Containerd {
			kind = target.Containerd
			req = req.WithTarget(kind.Traits)
		}
		if req.Tasks.StartInterval > 0 && !req.On.Local {
			return exit.Usagef("-rate works only for tasks on this machine, and not under containerd\nlimit them with -j")
		}
		return withPage(c.Context(), env, req, func(env target.Env) error {
			return withStatus(c.Context(), env, req, func(ctx context.Context, env target.Env) error {
				return explainLowSpace(req, run(ctx, env, req, kind, argument))
			})
		})
	}
}

// run runs the jobs of a jobspec, a feed or a command on a target.
func run(ctx context.Context, env target.Env, req *request.Request, kind target.Kind, argument string) error {
	env.UI.OwnsRuns, env.UI.HasFlags = true, req.Jobspec.File == ""
	linger := env.Linger
	if req.Feed { // it lingers once for all its runs
		feed.EncodeRemedies(env.UI)
		env.Linger = func(context.Context) func() { return func() {} }
	}
	t, err := kind.New(env, req.Settings(), argument)
	if err != nil {
		return err
	}
	if bucket := req.Output.Bucket; bucket != nil && !req.Output.DryRun {
		if err := bucket.CheckWritable(ctx); err != nil {
			return err
		}
	}
	if req.Jobspec.File != "" {
		return runJobspec(ctx, env, req, t)
	}
	if err := req.Resume.ListObjects(ctx); err != nil {
		return err
	}
	tools, err := loadSoftware(env.UI, req)
	if err != nil {
		return err
	}
	calls := feed.NewCallLog(env.UI, req)
	defer calls.Close() // once the target has stopped the workers
	executor := cluster.New(env, req, t)
	if req.On.Local {
		executor = local.New(env, req)
	}
	serve := func() error {
		req.WarnIgnoredOnTarget(env.UI, env.Flags)
		if req.Feed {
			defer linger(ctx)()
			return feed.Serve(ctx, env.UI, req, tools, executor, calls)
		}
		return runCommand(ctx, env, req, tools, executor)
	}
	if req.Output.DryRun {
		return serve()
	}
	return executor.WhileOpen(ctx, serve)
}
