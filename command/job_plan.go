package command

import (
	"context"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/plan"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/runner"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

func jobPlan(e *env) *cobra.Command {
	j := &jobRunCommand{Runner: newRunner(e), env: e}
	r, b := j.Runner, j.Builder
	var n int
	var diff bool
	c := newCommand("plan FILE", "Show what a job would run",
		"Shows a job's number of partitions, their sizes, the first of them, and everything that would delay the job.\n"+
			"For a job over several regions, it shows what each of them would run, and why one would get nothing.\n"+
			"For a file with several jobs, it draws their graph and shows how much of each would run.\n"+
			"With -local or -on, it shows how much agent job run would run there. If no agent responds, the plan is for this machine.",
		func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("on") || j.local {
				return j.plan(c, args[0])
			}
			jobs, err := b.LoadAll(c.Context(), args[0], false)
			if err != nil {
				return err
			}
			j.targets.WarnIgnored(j.Env, target.StandingKind(nil))
			for _, job := range jobs {
				if err := b.ApplyUpload(job); b.Upload && err != nil {
					return err
				}
			}
			if b.WarnNoUpload(c, jobs...); len(jobs) > 1 {
				return planPipeline(e, r, c, args[0], jobs)
			}
			job := jobs[0]
			b.WarnJob(job)
			if n < 1 {
				ignored.NoPartitions.Warn(e.ui, c.Flags())
			}
			if !plan.ListsPartitions(job) {
				ignored.Unlisted.Warn(e.ui, c.Flags())
			}
			warnNamespaceFlag(e, c, job)
			if job, err = b.Params.Apply(job); err != nil {
				return err
			}
			if diff && !job.Splits() {
				return exit.Usagef("-diff compares the inputs with those of earlier runs, but the job has neither a split nor reuse")
			}
			return withPlanner(c.Context(), e, b, job, func(p *plan.Planner) error {
				if diff {
					ignored.Diff.Warn(e.ui, c.Flags())
					return p.Diff(c.Context(), job)
				}
				return p.Plan(c.Context(), job, n)
			})
		})
	b.BindVariables(c)
	b.Params.Bind(c)
	j.Flags, j.targets = c.Flags(), target.Bind(c.Flags(), "", targets...)
	c.Flags().BoolVar(&j.local, "local", false, "plan for a temporary agent, with the earlier runs of agent job run -local")
	c.Flags().BoolVar(&b.Upload, "upload", false, "send the inputs that are paths from this machine to the cluster")
	c.Flags().IntVar(&n, "partitions", 5, "show `N` partitions")
	c.Flags().BoolVar(&diff, "diff", false,
		"show which partitions would run, with the reasons, and which would be reused from earlier runs")
	return c
}

// plan shows how much of each job of a file would run on the target of -local or -on.
func (j *jobRunCommand) plan(c *cobra.Command, file string) error {
	kind, argument, err := j.selectTarget(c)
	if err != nil {
		return err
	}
	ignored.OnTarget.With(j.On.Flag()).Warn(j.UI, c.Flags(), "partitions", "diff")
	j.File, j.DryRun, j.Uploads = file, true, j.Builder.Upload && j.On.Remote
	jobs, err := j.Load(c.Context())
	if err != nil {
		return err
	}
	if j.On.Standing {
		applyNamespace(j.env, j.Builder, jobs[0])
	}
	t, err := kind.New(j.Env, target.Settings{}, argument)
	if err != nil {
		return err
	}
	return j.Run(c.Context(), t, jobs)
}

func inputPreview(e *env) *cobra.Command {
	b := newBuilder(e)
	var n int
	c := newCommand("preview FILE", "Show how the inputs would be split",
		"Splits the inputs of a jobspec as a run would, without running it. With -json, it prints all partitions, one per line.\n"+
			"If no agent responds, it reads the files on this machine.",
		func(c *cobra.Command, args []string) error {
			job, err := b.Load(c.Context(), args[0])
			if err != nil {
				return err
			}
			return withPlanner(c.Context(), e, b, job, func(p *plan.Planner) error { return p.Preview(c.Context(), job, n) })
		})
	b.BindVariables(c)
	c.Flags().IntVar(&n, "n", 0, "show `N` partitions; default: 10, or all with -json")
	return c
}

// planPipeline shows what the jobs of a file would run: on the cluster, or without one on this machine. There it
// plans for `agent run FILE`, unless only `agent job run -local` has run the file.
func planPipeline(e *env, r *runner.Runner, c *cobra.Command, file string, jobs []*sheaf.Job) error {
	ignored.Pipeline.Warn(e.ui, c.Flags())
	local, err := plansLocally(c.Context(), e.ui, e.conn)
	if err != nil {
		return err
	}
	r.File, r.DryRun = file, true
	if !local {
		warnNamespaceFlag(e, c, jobs[0])
		applyNamespace(e, r.Builder, jobs[0])
		return r.Run(c.Context(), target.Standing{Env: r.Env}, jobs)
	}
	r.On = target.LocalTraits
	if statedir.HasPipeline(file, runner.Shell.StateKey...) || !statedir.HasPipeline(file, runner.JobRun.StateKey...) {
		r.Style = runner.Shell
	}
	if jobs, err = r.Load(c.Context()); err != nil {
		return err
	}
	return r.Run(c.Context(), target.Local{Env: r.Env}, jobs)
}

// withPlanner calls use with a planner for the job's home region. If no address is configured and no agent responds at the default
// one, it starts a temporary agent.
func withPlanner(ctx context.Context, e *env, b *flagjob.Builder, job *sheaf.Job, use func(*plan.Planner) error) error {
	local, err := plansLocally(ctx, e.ui, e.conn)
	if err != nil {
		return err
	}
	p := &plan.Planner{UI: e.ui, Conn: e.conn}
	if local {
		opts := localagent.Options{OnlyPlans: true}
		if job.Task.IsShell() { // most likely for `agent run FILE`
			opts.Shell = localagent.PipelineShell(0)
		}
		return e.withAgent(ctx, job, opts, func(a *localagent.Agent) error {
			p.Client = a.Client
			if err := upload.ResolveLocal(ctx, p.Client, job); err != nil {
				return err
			}
			return use(p)
		})
	}
	applyNamespace(e, b, job)
	if p.Client, err = e.conn.HomeClient(ctx, job); err != nil {
		return err
	}
	keeper := upload.NewKeeper(ctx, e.ui, p.Client)
	defer keeper.Close()
	keeper.Expect([]*sheaf.Job{job}, upload.Screen{ProjectDir: b.Dir()})
	if err := keeper.Resolve(ctx, job, upload.Printers(e.ui)); err != nil { // clients list the files
		return err
	}
	return use(p)
}

// plansLocally reports whether no address is configured and no agent responds at the default one.
func plansLocally(ctx context.Context, ui *output.UI, conn *connection.Settings) (bool, error) {
	client, err := conn.Client()
	if err != nil || conn.Config().Address != "" || conn.Flags.Region != "" {
		return false, err
	}
	probe, err := conn.RegionClient("")
	if err != nil {
		return false, err
	}
	defer probe.Close()
	err = probe.Alive(ctx)
	if sheaf.ClassOf(err) != sheaf.Unavailable {
		return false, nil
	}
	if runtime.GOOS != "linux" {
		return false, err
	}
	ui.Hintf("no agent answers at %s: reading the files on this machine", client.Address())
	return true, nil
}
