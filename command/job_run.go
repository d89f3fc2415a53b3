package command

import (
	"errors"
	"runtime"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/runner"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/sheaf"
)

const jobRunHelp = `Submits a jobspec (- reads stdin), shows the run's progress, and exits with its outcome.
Ctrl-C detaches: the run continues.
-local needs no cluster: it starts a temporary agent for the run, and Ctrl-C cancels it. -on ssh:HOST,HOST, -on slurm and
-on kubernetes do the same with other machines, and send them what the job needs.
Without a file, flags and a command define the job.
A file may have several jobs: all of them are submitted, or none. With -resume, they run only what has changed.
With a file, flags override it: -input replaces the input with the same mount, -output and -env those with the same name.

`

// pipelineFlags are the flags of `agent job run` that apply to a file with several jobs, besides those of agents and targets.
var pipelineFlags = []string{"var", "var-file", "param", "only", "limit", "local", "on", "upload", "image", "j", "o", "detach", "hold",
	"resume", "rerun", "secret", "timeout", "namespace", "json", "t", "q"}

// jobRunCommand is `agent job run`.
type jobRunCommand struct {
	*runner.Runner
	env              *env
	targets          *target.Flags
	local, printOnly bool
}

func jobRun(e *env) *cobra.Command {
	j := &jobRunCommand{Runner: newRunner(e), env: e}
	c := newCommand("run FILE | run [-image IMG|-wasm FILE] [flags] -- CMD...", "Run a job", jobRunHelp+flagjob.PlaceholderHelp, j.run)
	c.Args = nil
	c.Example = "  agent job run job.hcl -o result\n" +
		"  agent job run -on local -resume pipeline.hcl -o result\n" +
		"  agent job run -on ssh:gpu1,gpu2 job.hcl -o result\n" +
		"  agent job run -local -count 3 -- sh -c 'echo Partition=$SHEAF_PARTITION_INDEX'\n" +
		"  agent job run -local -input ./logs:/in -glob '/**/*.log' -each -- sha256sum {}\n" +
		"  agent job run -local -sweep lr=0.1,0.01 -sweep seed=1..20 -- ./train.py --lr {lr} --seed {seed}\n" +
		"  agent job run -image docker.io/library/alpine:3 -input ./data:/in -glob '/*.csv' -- sh -c 'wc -l /in/*'"
	j.bindSelection(c)
	f := c.Flags()
	j.Bind(f)
	f.BoolVar(&j.printOnly, "print", false, "print the jobspec instead of running it")
	f.BoolVar(&j.Flat, "flat", false, "with -o, "+flatHelp)
	f.BoolVar(&j.Unordered, "unordered", false, "print the output of each partition when it ends, not in the order of partitions")
	f.StringArrayVar(&j.Secrets, "secret", nil, "give a temporary cluster the secret `NAME=FILE`, which stays in memory; may be repeated")
	f.BoolVar(&j.Now, "now", false, "for a job with a schedule: start a run now, too")
	return c
}

// bindSelection adds the flags that decide what runs, and where.
func (j *jobRunCommand) bindSelection(c *cobra.Command) {
	f := c.Flags()
	j.Flags = f
	j.Builder.Bind(c)
	j.targets = target.Bind(f, "", targets...)
	f.BoolVar(&j.local, "local", false, "the same as -on local")
	f.BoolVar(&j.Builder.Resumes, "resume", false, "reuse the outputs of earlier runs in each job that does not state reuse")
	f.StringArrayVar(&j.Only, "only", nil, "of a file with several jobs, run this `JOB` and those that it needs")
	f.IntVar(&j.Limit, "limit", 0, "try the jobs on the first `N` rows or partitions")
}

// load returns the target and the jobs of the command line.
func (j *jobRunCommand) load(c *cobra.Command, args []string) (kind target.Kind, argument string, jobs []*sheaf.Job, err error) {
	if kind, argument, err = j.selectTarget(c); err == nil {
		jobs, err = j.Builder.Build(c, args)
	}
	switch {
	case err != nil || !j.Builder.Resumes:
	case jobs[0].Stands(): // then all do
		err = exit.Usagef("-resume applies to one command, but the cluster starts the runs of job %q\nwrite reuse = true in the job",
			jobs[0].Name)
	case !slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return job.Meta[sheaf.DefaultReuseMeta] != "" }):
		ignored.StatedReuse.Warn(j.UI, c.Flags())
	}
	return kind, argument, jobs, err
}

func (j *jobRunCommand) selectNamespace(c *cobra.Command, first *sheaf.Job) {
	warnNamespaceFlag(j.env, c, first)
	if j.On.Standing {
		applyNamespace(j.env, j.Builder, first)
	}
}

func (j *jobRunCommand) run(c *cobra.Command, args []string) error {
	kind, argument, jobs, err := j.load(c, args)
	if err != nil {
		return err
	}
	b := j.Builder
	if len(jobs) > 1 {
		err = j.checkPipeline(c, jobs)
	} else {
		err = j.checkJob(c, jobs[0])
	}
	if err != nil {
		return err
	}
	j.selectNamespace(c, jobs[0])
	if j.printOnly {
		if j.Limit != 0 {
			return exit.Usagef("-limit and -print cannot be combined: a jobspec has no such setting\nadd -limit when you run the jobspec")
		}
		b.ApplyImage(jobs[0])
		return b.Print(jobs[0])
	}
	if !j.On.Standing {
		if jobs[0].Stands() {
			return exit.Usagef("%s ends with its run, so nobody could keep the schedule of job %q\n"+
				"submit it to a cluster, or leave periodic, trigger and on_request out", j.On.Flag(), jobs[0].Name)
		}
		selected, err := pipeline.Select(jobs, j.Only)
		if err != nil {
			return err
		}
		j.WarnTemporary(c, selected[len(selected)-1])
		j.UI.Rewriter = nil // hints need no -region
	}
	defer b.WarnUnreadStdin() // deferred, so that a program that pipes into this one has had time to write

	err = j.start(c, kind, argument, jobs)
	adviseMember(err)
	if e, ok := errors.AsType[*sheaf.Error](err); ok && e.Hint == api.HintNoAgent && !jobs[0].Stands() && runtime.GOOS == "linux" {
		e.Hint = "add -on local to run it on this machine; for a cluster, " + e.Hint
	}
	return err
}

// start hands the jobs to the runner.
func (j *jobRunCommand) start(c *cobra.Command, kind target.Kind, argument string, jobs []*sheaf.Job) error {
	j.File, j.Uploads = j.Builder.Jobspec(), j.Builder.Upload && j.On.Remote
	j.Jobs, _ = c.Flags().GetInt("j") // the builder defines the flag
	t, err := kind.New(j.Env, target.Settings{Jobs: j.Jobs}, argument)
	if err != nil {
		return err
	}
	return j.Run(c.Context(), t, jobs)
}

// selectTarget applies -on and -local. Without them, the job goes to the standing cluster, whose nodes have its paths.
func (j *jobRunCommand) selectTarget(c *cobra.Command) (kind target.Kind, argument string, err error) {
	on, _ := c.Flags().GetString("on") // target.Bind defines the flag
	switch {
	case j.local && on != "" && on != target.LocalTraits.Name:
		return kind, "", exit.Usagef("-local and -on cannot be combined\nkeep one of them")
	case j.local:
		kind = target.LocalKind(nil)
	case on == "":
		kind = target.StandingKind(nil)
	default:
		if kind, argument, err = j.targets.Selected(); err != nil {
			return kind, "", err
		}
	}
	j.On = kind.Traits
	j.On.ByName = on != ""
	switch {
	case !j.On.Standing && j.Hold:
		return kind, "", exit.Usagef("%s and -hold cannot be combined: nobody could release the run", j.On.Flag())
	case !j.On.Standing && j.Detach:
		return kind, "", exit.Usagef("%s and -detach cannot be combined: its cluster ends with the command\n"+
			"submit the job to a cluster, or start the command with nohup", j.On.Flag())
	}
	j.targets.WarnIgnored(j.Env, kind)
	b := j.Builder
	j.ConfigureBuilder()
	b.Local, b.TargetFlag, b.IsLasting = j.On.Local, j.On.Flag(), b.IsLasting && !j.printOnly
	if hasOwnFiles := j.On.Remote && !j.On.SharedFS; on != "" && hasOwnFiles && (j.On.Standing || !j.printOnly) {
		b.Upload = true
	}
	return kind, argument, nil
}

// checkJob checks the flags for a single job, and warns about its likely errors.
func (j *jobRunCommand) checkJob(c *cobra.Command, job *sheaf.Job) error {
	if _, err := pipeline.Select([]*sheaf.Job{job}, j.Only); err != nil {
		return err
	}
	if j.printOnly && j.Timeout >= 0 { // CheckFlags rejects a negative one
		ignored.Print.Warn(j.UI, c.Flags(), connection.AgentFlags...)
		if !j.On.Standing {
			ignored.Print.Warn(j.UI, c.Flags(), "on")
			ignored.OnTarget.With(j.On.Flag()).Warn(j.UI, c.Flags(), "namespace")
		}
	} else if err := j.CheckFlags(c); err != nil {
		return err
	}
	b := j.Builder
	b.WarnFlags(c, job)
	j.WarnJobFlags(c, job)
	b.WarnJob(job)
	if j.On.Standing && b.FromFlags() && !j.printOnly {
		b.WarnShadowedProgram(&job.Task)
	}
	return nil
}

// rejectOverrides rejects the flags that do not apply to a file with several jobs. own are further flags that do.
func (j *jobRunCommand) rejectOverrides(c *cobra.Command, jobs []*sheaf.Job, own ...string) (err error) {
	allowed, stands := slices.Concat(pipelineFlags, connection.AgentFlags, j.targets.Names(), own), jobs[0].Stands() && !j.DryRun
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && stands && (f.Name == "now" || f.Name == "param") {
			err = exit.Usagef("-%s applies to one start, but the file has %d standing jobs\n"+
				"submit it without, and then run: %s", f.Name, len(jobs), j.StartCommand(jobs[0]))
		} else if f.Changed && !slices.Contains(allowed, f.Name) {
			err = exit.Usagef("-%s applies to one job, but the file has %d\nset it in the file, or declare a variable for -var", f.Name,
				len(jobs))
		}
	})
	if limit, _ := c.Flags().GetInt("j"); err == nil && c.Flags().Changed("j") && limit < 1 {
		return exit.Usagef("-j %d: must be at least 1", limit)
	}
	return err
}

// checkPipeline checks the flags for a file with several jobs.
func (j *jobRunCommand) checkPipeline(c *cobra.Command, jobs []*sheaf.Job) error {
	if err := j.rejectOverrides(c, jobs); err != nil || jobs[0].Stands() {
		return err
	}
	if j.On.Local {
		ignored.OnTarget.With(j.On.Flag()).Warn(j.UI, c.Flags(), "upload")
	}
	return j.CheckFlags(c)
}
