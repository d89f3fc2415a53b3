package command

import (
	"context"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/job/plan"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/sheaf"
)

const jobPlanHelp = `Shows what agent job run would do with the same file, target and flags of the job, and starts no task.
For one job, it shows the number of partitions, how many are reused, their sizes, the first of them, and everything that would delay it.
For a job over several regions, it shows what each of them would run, and why one would get nothing.
For a file with several jobs, it draws their graph and shows how much of each would run.
If no agent responds, the plan is that of -on local.`

func jobPlan(e *env) *cobra.Command {
	j := &jobRunCommand{Runner: newRunner(e), env: e}
	c := newCommand("plan FILE", "Show what a job would run", jobPlanHelp, j.plan)
	j.bindSelection(c)
	f := c.Flags()
	f.BoolVar(&j.Rerun, "rerun", false, "reuse no outputs of earlier runs")
	f.IntVar(&j.Planning.Partitions, "partitions", 5, "show `N` partitions")
	f.BoolVar(&j.Planning.Diff, "diff", false,
		"show which partitions would run, with the reasons, and which would be reused from earlier runs")
	return c
}

// plan is `agent job plan`.
func (j *jobRunCommand) plan(c *cobra.Command, args []string) (err error) {
	j.DryRun = true
	address := ""
	if !c.Flags().Changed("on") && !j.local {
		if address, err = findAbsentAgent(c.Context(), j.Conn); err != nil {
			return err
		}
		j.local = address != ""
	}
	kind, argument, jobs, err := j.load(c, args)
	if err != nil {
		return err
	}
	if address != "" {
		j.UI.Hintf("no agent answers at %s: this is the plan for -on local", address)
	}
	if len(jobs) > 1 {
		j.Builder.WarnNoUpload(c, jobs...)
		ignored.Pipeline.Warn(j.UI, c.Flags())
		err = j.rejectOverrides(c, jobs, "partitions", "diff")
	} else {
		err = j.checkPlan(c, jobs[0])
	}
	if err != nil {
		return err
	}
	j.selectNamespace(c, jobs[0])
	return j.start(c, kind, argument, jobs)
}

// checkPlan checks the flags for the plan of a single job, and warns about its likely errors.
func (j *jobRunCommand) checkPlan(c *cobra.Command, job *sheaf.Job) error {
	if _, err := pipeline.Select([]*sheaf.Job{job}, j.Only); err != nil {
		return err
	}
	if !job.Reuse && !j.Planning.Diff {
		ignored.NoReuse.Warn(j.UI, c.Flags())
	}
	j.Builder.WarnFlags(c, job)
	j.Builder.WarnJob(job)
	if j.Planning.Partitions < 1 {
		ignored.NoPartitions.Warn(j.UI, c.Flags())
	}
	if !plan.ListsPartitions(job) {
		ignored.Unlisted.Warn(j.UI, c.Flags())
	}
	if !j.Planning.Diff {
		return nil
	}
	if !job.Splits() {
		return exit.Usagef("-diff compares the inputs with those of earlier runs, but the job has neither a split nor reuse")
	}
	ignored.Diff.Warn(j.UI, c.Flags())
	return nil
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

// withPlanner calls use with a planner for the job's home region. If no address is configured and no agent responds at the default
// one, it starts a temporary agent.
func withPlanner(ctx context.Context, e *env, b *flagjob.Builder, job *sheaf.Job, use func(*plan.Planner) error) error {
	address, err := findAbsentAgent(ctx, e.conn)
	if err != nil {
		return err
	}
	p := &plan.Planner{UI: e.ui, Conn: e.conn}
	if address != "" {
		e.ui.Hintf("no agent answers at %s: reading the files on this machine", address)
		return e.withAgent(ctx, job, localagent.Options{OnlyPlans: true}, func(a *localagent.Agent) error {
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

// findAbsentAgent returns the default address if none is configured and no agent responds there, and "" otherwise.
func findAbsentAgent(ctx context.Context, conn *connection.Settings) (address string, err error) {
	client, err := conn.Client()
	if err != nil || conn.Config().Address != "" || conn.Flags.Region != "" {
		return "", err
	}
	probe, err := conn.RegionClient("")
	if err != nil {
		return "", err
	}
	defer probe.Close()
	err = probe.Alive(ctx)
	if sheaf.ClassOf(err) != sheaf.Unavailable {
		return "", nil
	}
	if runtime.GOOS != "linux" {
		return "", err
	}
	return client.Address(), nil
}
