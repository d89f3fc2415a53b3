package run

import (
	"context"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/runner"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/sheaf"
)

// runJobspec hands the jobs of the request's file to the runner.
func runJobspec(ctx context.Context, env target.Env, req *request.Request, t target.Target) (err error) {
	ignored.Jobspec.Warn(env.UI, env.Flags)
	req.WarnIgnoredOnTarget(env.UI, env.Flags)
	r := &runner.Runner{Env: env, Style: runner.Shell, On: req.On, File: req.Jobspec.File, Uploads: req.OnCopies(), Only: req.Jobspec.Only,
		Dir: req.Output.Dir, Bucket: req.Output.Bucket, Jobs: req.Tasks.Jobs, Rerun: req.Resume.Rerun, DryRun: req.Output.DryRun,
		Secrets: req.Jobspec.Secrets, Limit: req.Jobspec.Limit, KeepFailed: req.Failure.Policy.KeepOutput}
	env.Builder.Image, env.Builder.Withheld = req.Image.Name, req.Withheld
	if env.Builder.Env, err = req.FlagEnv(); err != nil {
		return err
	}
	for name := range env.Builder.Env {
		if req.On.Standing && req.Tasks.Forwards(name) && envvar.IsUncompared(name) {
			return exit.Usagef("-env %s: the cluster would store this credential with the jobs, where others may read it\n"+
				"store it with `agent secret put`, and give the task a secret block", name)
		}
	}
	if r.Forwarded, err = req.ForwardedEnv(); err != nil {
		return err
	}
	jobs, err := r.Load(ctx)
	if err != nil {
		return err
	}
	if jobs[0].Region != "" && !req.On.Standing {
		ignored.NoRegions.WarnOf(env.UI, "region in the jobspec")
	}
	err = r.Run(ctx, t, jobs)
	if exit.Code(err) == exit.Unplaced && req.Remote.SharedFS && !req.On.SharedFS && slices.ContainsFunc(jobs, readsInPlace) {
		return exit.Errorf(exit.Unplaced, "%v\nif the nodes do not offer your inputs, omit -shared-fs: they are then uploaded", err)
	}
	return err
}

func readsInPlace(job *sheaf.Job) bool {
	return slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool { return !in.Upload && strings.HasPrefix(in.Source, "file:") })
}
