package command

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/job/submit"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/sheaf"
)

func jobRun(e *env) *cobra.Command {
	r := newSubmitter(e)
	var only []string
	c := newCommand("run FILE | run [-image IMG|-wasm FILE] [flags] -- CMD...", "Run a job",
		"Submits a jobspec (- reads stdin), shows the run's progress, and exits with its outcome. Ctrl-C detaches: the run continues.\n"+
			"-local needs no cluster: it starts a temporary agent for the run, and Ctrl-C cancels it. Without a file, flags and a "+
			"command define the job.\n"+
			"A file may have several jobs: all of them are submitted, or none.\n"+
			"With a file, flags override it: -input replaces the input with the same mount, -output and -env those with the same name.\n\n"+
			flagjob.PlaceholderHelp,
		func(c *cobra.Command, args []string) error {
			ctx, b := c.Context(), r.Builder
			switch {
			case r.Local && r.Hold:
				return exit.Usagef("-local and -hold cannot be combined: nobody could release the run")
			case r.Local && r.Detach:
				return exit.Usagef("-local and -detach cannot be combined: a local run ends with its command")
			}
			b.ResultDir, b.Local = r.Dir, r.Local
			job, err := b.Build(c, args)
			if file, ok := errors.AsType[*flagjob.PipelineError](err); ok {
				return runPipeline(e, r, c, file.Jobs, only)
			}
			if err != nil {
				return err
			}
			if _, err := pipeline.Select([]*sheaf.Job{job}, only); err != nil {
				return err
			}
			if err := r.CheckFlags(c); err != nil {
				return err
			}
			b.WarnFlags(c, job)
			warnNamespaceFlag(e, c, job)
			r.WarnJobFlags(c, job)
			b.WarnJob(job)
			if !r.Local {
				applyNamespace(e, b, job)
				if job.Namespace != sheaf.DefaultNamespace { // further requests have to find the run
					e.conn.Flags.Namespace = job.Namespace
				}
			}
			if r.PrintOnly {
				return b.Print(job)
			}
			defer b.WarnUnreadStdin() // deferred, so that a program that pipes into this one has had time to write
			if r.Local {
				flagjob.InheritPath(job)
			} else if b.FromFlags() {
				b.WarnShadowedProgram(&job.Task)
			}
			if job.Stands() {
				return r.SubmitStanding(c, job)
			}
			if job, err = b.Params.Apply(job); err != nil {
				return err
			}
			if err := r.CheckResultDir(job); err != nil {
				return err
			}
			if r.Local {
				return r.RunLocal(ctx, job)
			}
			return r.RunOnCluster(ctx, job)
		})
	c.Args = nil
	c.Example = "  agent job run job.hcl -o result\n" +
		"  agent job run -local -count 3 -- sh -c 'echo Partition=$SHEAF_PARTITION_INDEX'\n" +
		"  agent job run -local -input ./logs:/in -glob '/**/*.log' -each -- sha256sum {}\n" +
		"  agent job run -local -sweep lr=0.1,0.01 -sweep seed=1..20 -- ./train.py --lr {lr} --seed {seed}\n" +
		"  agent job run -image docker.io/library/alpine:3 -input ./data:/in -glob '/*.csv' -- sh -c 'wc -l /in/*'"
	r.Builder.Bind(c)
	f := c.Flags()
	r.Bind(f)
	f.BoolVar(&r.Local, "local", false, "start a temporary agent for this run")
	f.BoolVar(&r.PrintOnly, "print", false, "print the jobspec instead of running it")
	f.BoolVar(&r.Flat, "flat", false, "with -o, "+flatHelp)
	f.BoolVar(&r.Unordered, "unordered", false, "print the output of each partition when it ends, not in the order of partitions")
	f.BoolVar(&r.Now, "now", false, "for a job with a schedule: start a run now, too")
	f.StringArrayVar(&only, "only", nil, "of a file with several jobs, run this `JOB` and those that it needs")
	return c
}

func newSubmitter(e *env) *submit.Submitter {
	return &submit.Submitter{UI: e.ui, Conn: e.conn, Builder: newBuilder(e), Start: e.withAgent}
}
