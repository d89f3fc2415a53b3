package pipeline

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// Local runs the jobs of a file on this machine, with an agent whose data stays in the state directory.
type Local struct {
	UI     *output.UI
	Conn   *connection.Settings
	Status *localrun.Writer // may be nil
	Start  StartFunc

	Dir    string // -o, unless that is a bucket
	Bucket *bucket.Prefix
	Cores  int // 0: all that the caller may use
	Rerun  bool
	Env    map[string]string // -env

	file string       // the jobspec, whose path identifies the state
	all  []*sheaf.Job // all jobs of the file
	jobs []*sheaf.Job // the jobs to run

	builder *flagjob.Builder
}

// Load reads the file, and selects the jobs of -only.
func (l *Local) Load(ctx context.Context, b *flagjob.Builder, file string, only []string) (err error) {
	l.file = file
	b.ResultDir = l.Dir
	b.LinkEnvironments = true
	b.Env = l.Env
	if l.all, err = b.LoadAll(ctx, file, true); err != nil {
		return err
	}
	l.builder = b
	if l.jobs, err = Prepare(b, l.all, only); err != nil {
		return err
	}
	if l.jobs[0].Region != "" {
		ignored.NoRegions.WarnOf(l.UI, "region in the jobspec")
	}
	for _, job := range l.jobs {
		if job.Task.Setup != nil {
			job.Task.Setup = withSetupEnv(&job.Task, inheritedBySetup(l.Env))
		}
		if len(l.Env) > 0 {
			AddEnv(l.UI, job, l.Env)
		}
	}
	return nil
}

// Run runs what has changed since the last time.
func (l *Local) Run(ctx context.Context) error {
	if err := cmp.Or(CheckDir(l.UI, l.jobs, l.Dir), CheckBucket(l.UI, l.jobs, l.Bucket)); err != nil {
		return err
	}
	return l.open(ctx, func(p *Pipeline, state State, agent *localagent.Agent) error {
		if err := state.MarkUnfinished(); err != nil {
			return err
		}
		variables := watchVariables(l.UI, l.jobs, state.Path)
		runs, err := p.runLocal(ctx, func(run sheaf.RunStub) { state.SaveLast(run, agent.Address) })
		variables.report(runs)
		if ctx.Err() != nil {
			return p.interrupted()
		}
		if err != nil {
			return err
		}
		err = errors.Join(state.MarkFinished(), p.Finish(ctx, l.Conn, runs, l.Dir), p.PruneEarlierRuns(ctx, l.all))
		if err != nil && ctx.Err() != nil {
			return p.interrupted()
		}
		if err == nil && l.Dir == "" && l.Bucket == nil && slices.ContainsFunc(l.jobs, hasResults) {
			l.UI.Progressf("to get the outputs, run the command again with -o DIR: finished partitions are reused")
		}
		return err
	})
}

// Plan prints what Run would run.
func (l *Local) Plan(ctx context.Context) error {
	return l.open(ctx, func(p *Pipeline, _ State, _ *localagent.Agent) error { return p.Plan(ctx) })
}

// open locks the state of the file, and runs its agent while use runs.
func (l *Local) open(ctx context.Context, use func(*Pipeline, State, *localagent.Agent) error) error {
	origin, err := statedir.Locate()
	if err != nil {
		return err
	}
	dir, err := statedir.OpenPipeline(l.file)
	if err != nil {
		return err
	}
	state := State{Dir: dir, UI: l.UI, Start: l.Start}
	defer state.Close()
	state.Describe(l.UI.Warn, statedir.Description{Command: l.file, Out: l.Dir, IsLasting: true})
	for _, job := range l.jobs {
		job.Namespace = sheaf.DefaultNamespace // a local agent has no other
	}
	opts := l.agentOptions()
	opts.Shell.OriginalPath, opts.Shell.FormerDirs = origin.Translate, origin.Former
	return state.RunAgent(ctx, l.jobs[0], opts, func(agent *localagent.Agent) error {
		for _, job := range l.jobs {
			if err := upload.ResolveLocal(ctx, agent.Client, job); err != nil {
				return err
			}
		}
		p := &Pipeline{UI: l.UI, Client: agent.Client, Jobs: l.jobs, Rerun: l.Rerun, Local: true, Builder: l.builder, Status: l.Status,
			StateDir: state.Path, Bucket: l.Bucket}
		return use(p, state, agent)
	})
}

func (l *Local) agentOptions() localagent.Options {
	opts := localagent.Options{MoreJobs: l.jobs[1:], Shell: localagent.PipelineShell(l.Cores)}
	opts.Shell.Environments = l.builder.Environments()
	// A pipeline prints its logs at the end, which never comes if a task waits for a background process for ever.
	var once sync.Once
	opts.Shell.OnBackground = func(note string) {
		once.Do(func() {
			l.UI.Notef("%sif that never ends, stop it in the script, or set await_background = false in the task", note)
		})
	}
	if l.Dir == "" {
		return opts
	}
	for _, job := range l.all {
		dir, err := hostpath.Abs(filepath.Join(l.Dir, job.Name))
		if err == nil && hasResults(job) {
			opts.Shell.Unfollowed = append(opts.Shell.Unfollowed, dir)
		}
	}
	return opts
}

// runLocal submits the jobs to a local agent and follows them. An interrupt stops the runs. setLast receives the run that "last" should
// name: at first that of the last job, and at the end the first one that failed, if any.
func (p *Pipeline) runLocal(ctx context.Context, setLast func(sheaf.RunStub)) ([]sheaf.RunSummary, error) {
	submit := func(req api.SubmitRequest) (api.SubmitReply, error) { return p.Client.Submit(ctx, req) }
	runs, err := p.runToEnd(ctx, submit, func() { setLast(p.Runs[len(p.Runs)-1]) })
	if err != nil {
		return nil, errors.Join(err, p.Stop(context.WithoutCancel(ctx)))
	}
	for _, s := range runs {
		if s.Status != sheaf.RunSucceeded {
			setLast(s.RunStub)
			break
		}
	}
	return runs, nil
}

// Stop cancels the runs that have not ended.
func (p *Pipeline) Stop(ctx context.Context) error { return p.stopAll(ctx, p.Runs) }

func (p *Pipeline) stopAll(ctx context.Context, runs []sheaf.RunStub) (err error) {
	for _, run := range slices.Backward(runs) {
		if !run.Status.Terminal() {
			err = errors.Join(err, p.stop(ctx, run.ID))
		}
	}
	return err
}
