package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/run/execution/copies"
	"github.com/sheaf-run/agent/command/run/orphan"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/shellscript"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// RunJobspec runs the jobs of a jobspec on the cluster, with the defaults that they have on this machine.
func (t *Target) RunJobspec(ctx context.Context) error {
	ui, req := t.env.UI, t.req
	all, jobs, err := t.loadJobs(ctx)
	if err != nil {
		return err
	}
	forwarded, err := req.ForwardedEnv()
	if err != nil {
		return err
	}
	if err := t.selectHome(ctx, jobs[0]); err != nil {
		return err
	}
	if t.temporary != nil {
		t.temporary.KeepResults(req.Jobspec.File, req.On.Name)
	}
	defer t.Close()
	if err := t.connect(ctx, jobs); err != nil {
		return err
	}
	t.addVariables(jobs, forwarded)
	keeper := copies.NewKeeper(ctx, ui, t.client)
	defer keeper.Close()
	for _, job := range jobs {
		if err := keeper.Resolve(ctx, job, copies.Progress(ui)); err != nil {
			return err
		}
	}
	p := &pipeline.Pipeline{UI: ui, Client: t.client, Jobs: jobs, Rerun: req.Resume.Rerun, Local: true, Builder: t.env.Builder,
		Status: t.env.Status, Bucket: req.Output.Bucket}
	state := t.openPipelineState()
	if state != nil {
		defer state.Close()
		p.StateDir = state.Path
	} else if t.temporary != nil {
		p.StateDir = t.temporary.StateDir()
	}
	if req.Output.DryRun {
		return t.hintUploads(p.Plan(ctx), jobs)
	}
	err = t.hintUploads(t.runPipeline(ctx, p, state), jobs)
	if t.temporary != nil && ctx.Err() == nil {
		return errors.Join(err, p.PruneEarlierRuns(ctx, all))
	}
	return err
}

// loadJobs returns all jobs of the file, and those that have to run.
func (t *Target) loadJobs(ctx context.Context) (all, jobs []*sheaf.Job, err error) {
	builder, req := t.env.Builder, t.req
	builder.ResultDir = req.Output.Dir
	if builder.Env, err = req.FlagEnv(); err != nil {
		return nil, nil, err
	}
	if all, err = builder.LoadAll(ctx, req.Jobspec.File, true); err != nil {
		return nil, nil, err
	}
	if jobs, err = pipeline.Prepare(builder, all, req.Jobspec.Only); err != nil {
		return nil, nil, err
	}
	for _, job := range jobs {
		req.Image.ApplyToJobspec(job)
	}
	out := req.Output
	if err := cmp.Or(pipeline.CheckDir(t.env.UI, jobs, out.Dir), pipeline.CheckBucket(t.env.UI, jobs, out.Bucket)); err != nil {
		return nil, nil, err
	}
	if req.OnCopies() {
		return all, jobs, pipeline.MarkUploads(jobs)
	}
	return all, jobs, nil
}

// selectHome makes further requests go to the namespace and the region of a job.
func (t *Target) selectHome(ctx context.Context, job *sheaf.Job) error {
	if job.Namespace != sheaf.DefaultNamespace {
		t.env.Conn.Flags.Namespace = job.Namespace
	}
	if t.temporary == nil {
		_, err := t.env.Conn.HomeClient(ctx, job)
		return err
	}
	if job.Region != "" {
		ignored.NoRegions.WarnOf(t.env.UI, "region in the jobspec")
	}
	return nil
}

// addVariables gives the tasks the variables of -env, and exec tasks also the forwarded ones and the functions that they call.
func (t *Target) addVariables(jobs []*sheaf.Job, forwarded map[string]string) {
	isExec := func(task *sheaf.Task) bool { return task.Driver == request.Exec }
	var unsent []string
	for _, job := range jobs {
		pipeline.AddEnv(t.env.UI, job, t.env.Builder.Env)
		for _, task := range job.Tasks() {
			if isExec(task) && !t.req.InheritsVariables() {
				pipeline.AddTaskEnv(task, shellscript.ExportedFunctions([]string{fmt.Sprint(task.Config)}))
			}
		}
		t.adapt(job, t.req.Tasks.Jobs, forwarded)
		if t.temporary != nil { // -dry-run must see the variables that a submission would add
			t.temporary.AddEnv(job)
		}
		for _, task := range job.Tasks() {
			if isExec(task) {
				unsent = append(unsent, request.UnsentVariables(fmt.Sprint(task.Config), task.Env)...)
			}
		}
	}
	t.req.WarnUnsent(t.env.UI, unsent)
}

// runPipeline first stops the runs that a killed command has left of the file: their later jobs would undo the work of this one.
func (t *Target) runPipeline(ctx context.Context, p *pipeline.Pipeline, state *statedir.Dir) error {
	tracker := orphan.Open(state)
	tracker.StopEarlier(ctx, t.env, t.namespace())
	defer t.env.Linger(ctx)()
	err := t.whileSupplied(ctx, func(ctx context.Context) error {
		return p.RunAttached(ctx, t.env.Conn, t.req.Output.Dir, func(req api.SubmitRequest) (api.SubmitReply, error) {
			if err := tracker.Add(req.ID); err != nil {
				t.env.UI.Warnf("if this command is killed, stop run %s yourself: %v", req.ID, err)
			}
			return t.submit(ctx, req)
		})
	})
	hasEnded := err == nil || exit.Code(err) == exit.RunFailed
	if hasEnded {
		tracker.Clear()
	}
	return err
}

// openPipelineState returns nil if runs need no tracking, or cannot have it. Commands may run the same file concurrently, and only the
// first one is then tracked.
func (t *Target) openPipelineState() *statedir.Dir {
	if t.temporary != nil {
		return nil
	}
	file := t.req.Jobspec.File
	state, err := statedir.Open("remote pipeline", filepath.Clean(file))
	if err != nil {
		t.env.UI.Warnf("other runs of %s may be under way, and change what this one does: %v", phrase.Escape(file), err)
		return nil
	}
	return state
}

// hintUploads adds a remedy to the error that no node can run a job, if -shared-fs has kept local inputs from being sent.
func (t *Target) hintUploads(err error, jobs []*sheaf.Job) error {
	if exit.Code(err) != exit.Unplaced || t.req.On.SharedFS {
		return err
	}
	isLocal := func(in sheaf.Input) bool { return !in.Upload && strings.HasPrefix(in.Source, "file:") }
	for _, job := range jobs {
		if slices.ContainsFunc(job.Inputs, isLocal) {
			return exit.Errorf(exit.Unplaced, "%v\nif the nodes do not offer your inputs, omit -shared-fs: they are then uploaded", err)
		}
	}
	return err
}
