package run

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/pipeline"
	"github.com/sheaf-run/agent/internal/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

var (
	// fileOnlyFlags apply only to `agent run FILE`.
	fileOnlyFlags = []string{"only", "rerun", "var", "var-file", "param"}
	// sharedFlags apply to a file and to a command. A file always resumes.
	sharedFlags = []string{"o", "j", "on", "shared-fs", "dry-run", "resume", "json", "t", "q", "nodes", "walltime", "sbatch", "advertise",
		"ui", "env"}
)

// fileFlags are the flags for the jobs of a file.
type fileFlags struct {
	only  []string
	rerun bool

	jobs []*sheaf.Job // set before a cluster is connected
}

// pipelineTarget is a target that runs the jobs of a file on other machines.
type pipelineTarget interface {
	runPipeline(ctx context.Context, file string) error
}

// BindFile adds the flags of `agent run FILE`.
func (r *Runner) BindFile(c *cobra.Command) {
	c.Flags().StringArrayVar(&r.fileFlags.only, "only", nil, "with a jobspec: run this `JOB` and those that it needs")
	c.Flags().BoolVar(&r.fileFlags.rerun, "rerun", false, "with a jobspec: reuse no outputs of earlier runs")
	r.Builder.BindVariables(c)
	r.Builder.Params.Bind(c)
}

// isJobspec reports whether an argument without a command names a jobspec. Any other is an item whose command is missing.
func isJobspec(arg string) bool {
	if ext := filepath.Ext(arg); ext != "" {
		return ext == ".hcl" || ext == ".json"
	}
	info, err := os.Stat(arg)
	return arg == "-" || err == nil && !info.IsDir() && info.Mode()&0o111 == 0
}

// runFile runs the jobs of a jobspec.
func (r *Runner) runFile(c *cobra.Command, file string) (err error) {
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && !slices.Contains(fileOnlyFlags, f.Name) && !slices.Contains(sharedFlags, f.Name) {
			err = exit.Usagef("-%s needs -- and a command\nfor the jobs of %s, set it in the file", f.Name, file)
		}
	})
	if err == nil {
		err = r.checkFlags(c.Flags())
	}
	if err != nil {
		return err
	}
	r.UI.WarnIgnored(c, "with a jobspec, which always reuses finished partitions", "resume")
	if t, ok := r.target.(pipelineTarget); ok {
		r.warnIgnoredSlurm(c)
		return t.runPipeline(c.Context(), file)
	}
	r.warnIgnoredRemote(c)
	env, err := r.flagEnv()
	if err != nil {
		return err
	}
	l := &pipeline.Local{UI: r.UI, Conn: r.Conn, Start: r.WithAgent, Dir: r.outputFlags.dir, Cores: r.taskFlags.jobs,
		Rerun: r.fileFlags.rerun, Env: env}
	if err := l.Load(c.Context(), r.Builder, file, r.fileFlags.only); err != nil {
		return err
	}
	if r.outputFlags.dryRun {
		return l.Plan(c.Context())
	}
	return l.Run(c.Context())
}

// flagEnv returns the variables of -env.
func (r *Runner) flagEnv() (map[string]string, error) {
	env, err := callerEnv(func(name string) bool { return slices.Contains(r.taskFlags.envText, name) })
	if err == nil {
		maps.Copy(env, r.taskFlags.env)
	}
	return env, err
}

// addPipelineEnv gives the tasks of a job the variables of -env, and its exec tasks the functions that they call.
func (t *clusterTarget) addPipelineEnv(job *sheaf.Job, env map[string]string) {
	pipeline.AddEnv(t.UI, job, env)
	for _, task := range job.Tasks() {
		if task.Driver == "exec" && !t.inheritsVariables() {
			pipeline.AddTaskEnv(task, shellscript.ExportedFunctions([]string{fmt.Sprint(task.Config)}))
		}
	}
}

// runPipeline runs the jobs of a jobspec on the cluster, with the defaults that they have on this machine.
func (t *clusterTarget) runPipeline(ctx context.Context, file string) (err error) {
	t.Builder.ResultDir, t.Builder.UploadsInputs = t.outputFlags.dir, !t.remoteFlags.sharedFS
	if t.Builder.Env, err = t.flagEnv(); err != nil {
		return err
	}
	jobs, err := t.Builder.LoadAll(ctx, file, true)
	if err == nil {
		jobs, err = pipeline.Prepare(t.Builder, jobs, t.fileFlags.only)
	}
	if err == nil {
		err = pipeline.CheckDir(t.UI, jobs, t.outputFlags.dir)
	}
	if err == nil && !t.remoteFlags.sharedFS {
		err = pipeline.MarkUploads(jobs)
	}
	if err != nil {
		return err
	}
	forwarded, err := t.forwardedEnv()
	if err != nil {
		return err
	}
	if name := jobs[0].Namespace; name != sheaf.DefaultNamespace { // further requests have to find the runs
		t.Conn.Flags.Namespace = name
	}
	if t.taskFlags.on == clusterName {
		if _, err := t.Conn.HomeClient(ctx, jobs[0]); err != nil { // it selects the region
			return err
		}
	} else if jobs[0].Region != "" {
		t.UI.Warnf("region in the jobspec has no effect without -on cluster")
	}
	t.fileFlags.jobs = jobs
	defer t.temporary.close()
	if t.client, err = t.connect(ctx); err != nil {
		return err
	}
	keeper := t.newKeeper(ctx)
	defer keeper.Close()
	for _, job := range jobs {
		t.addPipelineEnv(job, t.Builder.Env)
		t.adapt(job, forwarded)
	}
	t.warnPipelineVariables(jobs)
	for _, job := range jobs {
		if err := keeper.Resolve(ctx, job, t.uploadProgress); err != nil {
			return err
		}
	}
	p := &pipeline.Pipeline{UI: t.UI, Client: t.client, Jobs: jobs, Rerun: t.fileFlags.rerun, Local: true, Builder: t.Builder}
	defer func() { err = t.hintUploads(err, jobs) }()
	if t.outputFlags.dryRun {
		return p.Plan(ctx)
	}
	record, release := t.replaceKilledPipeline(ctx, file)
	defer func() { release(err == nil || exit.Code(err) == exit.RunFailed) }()
	defer t.Linger(ctx)()
	return t.temporary.whileSupplied(ctx, func(ctx context.Context) error {
		return p.RunAttached(ctx, t.Conn, t.outputFlags.dir, func(req api.SubmitRequest) (api.SubmitReply, error) {
			record(req.ID)
			reply, err := t.Submit(ctx, t.client, req)
			if err == nil {
				t.saveLast(reply.Run)
			}
			return reply, err
		})
	})
}

// hintUploads adds a remedy to the error that no node can run a job, if -shared-fs has kept local inputs from being sent.
func (t *clusterTarget) hintUploads(err error, jobs []*sheaf.Job) error {
	isLocal := func(in sheaf.Input) bool { return !in.Upload && strings.HasPrefix(in.Source, "file:") }
	if exit.Code(err) != exit.Unplaced || t.taskFlags.on == slurmName ||
		!slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return slices.ContainsFunc(job.Inputs, isLocal) }) {
		return err
	}
	return exit.Errorf(exit.Unplaced, "%v\nif the nodes do not offer your inputs, omit -shared-fs: they are then uploaded", err)
}
