package pipeline

import (
	"context"
	"errors"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/connection"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/command/upload"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
)

// unfinishedFile exists in the state directory as long as its agent may have runs that have not ended.
const unfinishedFile = "unfinished"

// Local runs the jobs of a file on this machine, with an agent whose data stays in the state directory.
type Local struct {
	UI   *output.UI
	Conn *connection.Settings
	// Start runs an agent while use runs.
	Start func(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error

	Dir   string // of -o
	Cores int    // 0: all that the caller may use
	Rerun bool
	Env   map[string]string // of -env

	file string       // identifies the state
	all  []*sheaf.Job // of the file
	jobs []*sheaf.Job // to run

	builder *flagjob.Builder
}

// Load reads the file, and selects the jobs of -only.
func (l *Local) Load(ctx context.Context, b *flagjob.Builder, file string, only []string) (err error) {
	l.file, b.ResultDir, b.LinkEnvironments, b.Env = file, l.Dir, true, l.Env
	if l.all, err = b.LoadAll(ctx, file, true); err != nil {
		return err
	}
	l.builder = b
	if l.jobs, err = Prepare(b, l.all, only); err != nil {
		return err
	}
	if l.jobs[0].Region != "" {
		l.UI.Warnf("region in the jobspec has no effect without -on cluster")
	}
	for _, job := range l.jobs {
		if job.Task.Setup != nil {
			job.Task.Setup = withSetupEnv(&job.Task, l.inheritedBySetup())
		}
		if len(l.Env) > 0 {
			AddEnv(l.UI, job, l.Env)
		}
	}
	return nil
}

// inheritedBySetup returns the caller's variables that a setup may read, other than those that its digest covers. Those that it
// names become a part of its command, so they are compared.
func (l *Local) inheritedBySetup() map[string]string {
	env := map[string]string{}
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if _, given := l.Env[name]; !given && len(envvar.Compared("$"+name)) > 0 && !envvar.IsAmbient(name) &&
			!envvar.IsForInstallers(name) && utf8.ValidString(value) {
			env[name] = value
		}
	}
	return env
}

// AddEnv gives the tasks of a job those of the variables that they do not set. An image or a module has its own PATH.
func AddEnv(ui *output.UI, job *sheaf.Job, env map[string]string) {
	for _, task := range job.Tasks() {
		merged := map[string]string{}
		maps.Copy(merged, env)
		if task.Driver != "exec" {
			delete(merged, "PATH")
		}
		for _, name := range slices.Sorted(maps.Keys(merged)) {
			if own, set := task.Env[name]; set && own != sheaf.EscapeTemplate(merged[name]) {
				ui.Warnf("-env %s has no effect on task %q of job %q, which sets it\nuse a variable of the jobspec, and -var",
					output.Escape(name), task.Name, job.Name)
			}
		}
		AddTaskEnv(task, merged)
		if task.Setup != nil {
			task.Setup = withSetupEnv(task, env)
		}
	}
}

var shellVariable = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// withSetupEnv returns the setup of a task with the variables that it may read. Any other would build the environment again when it
// changes.
func withSetupEnv(task *sheaf.Task, env map[string]string) *sheaf.Setup {
	s := *task.Setup
	texts := []string{s.Command}
	for _, f := range task.Files {
		if s.Uses(f.Path) {
			texts = append(texts, string(f.Data))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if !shellVariable.MatchString(name) || name == "PATH" { // a setup has the agent's as well
			continue
		}
		if envvar.IsForInstallers(name) || slices.ContainsFunc(texts, regexp.MustCompile(`\b`+name+`\b`).MatchString) {
			s.Command = "export " + output.ShellQuote(name+"="+env[name]) + "; " + s.Command
		}
	}
	return &s
}

// AddTaskEnv gives a task those of the variables that it does not set.
func AddTaskEnv(task *sheaf.Task, env map[string]string) {
	merged := map[string]string{}
	for name, value := range env {
		merged[name] = sheaf.EscapeTemplate(value)
	}
	maps.Copy(merged, task.Env)
	task.Env = merged
}

// Run runs what has changed since the last time.
func (l *Local) Run(ctx context.Context) error {
	if err := CheckDir(l.UI, l.jobs, l.Dir); err != nil {
		return err
	}
	l.warnAliases()
	return l.open(ctx, func(p *Pipeline, state *statedir.Dir, agent *localagent.Agent) error {
		marker := filepath.Join(state.Path, unfinishedFile)
		if err := os.WriteFile(marker, nil, 0o600); err != nil {
			return err
		}
		reportVariables := p.watchVariables(state.Path)
		runs, err := p.runLocal(ctx, func(run sheaf.RunStub) { state.SaveLast(run, agent.Address) })
		reportVariables(runs)
		if ctx.Err() != nil {
			return p.interrupted()
		}
		if err != nil {
			return err
		}
		err = errors.Join(os.Remove(marker), p.Finish(ctx, l.Conn, runs, l.Dir), l.prune(ctx, p, runs))
		if err == nil && l.Dir == "" && slices.ContainsFunc(l.jobs, func(job *sheaf.Job) bool { return len(job.Results()) > 0 }) {
			l.UI.Progressf("to get the outputs, run the command again with -o DIR: finished partitions are reused")
		}
		return err
	})
}

// Plan prints what Run would run.
func (l *Local) Plan(ctx context.Context) error {
	l.warnAliases()
	return l.open(ctx, func(p *Pipeline, _ *statedir.Dir, _ *localagent.Agent) error { return p.Plan(ctx) })
}

// open locks the state of the file, and runs its agent while use runs.
func (l *Local) open(ctx context.Context, use func(*Pipeline, *statedir.Dir, *localagent.Agent) error) error {
	file, err := hostpath.Abs(l.file)
	if err != nil {
		return err
	}
	state, err := statedir.Open("pipeline", file)
	if err != nil {
		return err
	}
	defer state.Close()
	for _, job := range l.jobs {
		job.Namespace = sheaf.DefaultNamespace // the only one of a local agent
	}
	opts := localagent.Options{DataDir: state.AgentDir(), MoreJobs: l.jobs[1:], Shell: localagent.PipelineShell(l.Cores)}
	opts.Shell.Environments = l.builder.Environments()
	var once sync.Once
	opts.Shell.OnBackground = func(note string) { // logs are printed only at the end, which may never come
		once.Do(func() {
			l.UI.Notef("%sif that never ends, stop it in the script, or set await_background = false in the task", note)
		})
	}
	for _, job := range l.all {
		if dir, err := hostpath.Abs(filepath.Join(l.Dir, job.Name)); err == nil && l.Dir != "" && len(job.Results()) > 0 {
			opts.Shell.Unfollowed = append(opts.Shell.Unfollowed, dir)
		}
	}
	_, statErr := os.Stat(opts.DataDir)
	started := make(chan struct{}, 1)
	run := func(agent *localagent.Agent) error {
		started <- struct{}{}
		for _, job := range l.jobs {
			if err := upload.ResolveLocal(ctx, agent.Client, job); err != nil {
				return err
			}
		}
		p := &Pipeline{UI: l.UI, Client: agent.Client, Jobs: l.jobs, Rerun: l.Rerun, Local: true, Builder: l.builder}
		return use(p, state, agent)
	}
	if err = l.stopUnfinished(ctx, state); err == nil {
		err = l.Start(ctx, l.jobs[0], opts, run)
	}
	if err == nil || len(started) > 0 || statErr != nil || ctx.Err() != nil {
		return err
	}
	// The state is at fault only if an agent starts without it.
	probe := opts
	probe.DataDir = ""
	if l.Start(ctx, l.jobs[0], probe, func(*localagent.Agent) error { return nil }) != nil {
		return err
	}
	l.UI.Warnf("the state of earlier runs is corrupt and was discarded, so everything runs: %v", err)
	if err := statedir.RemoveAll(opts.DataDir); err != nil {
		return err
	}
	return l.Start(ctx, l.jobs[0], opts, run)
}

// stopUnfinished stops the runs that a killed command has left. An agent with drivers would continue them as soon as it starts.
func (l *Local) stopUnfinished(ctx context.Context, state *statedir.Dir) error {
	marker := filepath.Join(state.Path, unfinishedFile)
	if _, err := os.Stat(marker); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return l.Start(ctx, l.jobs[0], localagent.Options{DataDir: state.AgentDir(), NoDrivers: true}, func(agent *localagent.Agent) error {
		p := &Pipeline{Client: agent.Client}
		runs, err := p.allRuns(ctx)
		if err == nil {
			err = p.stopAll(ctx, runs)
		}
		if err != nil {
			return err
		}
		return os.Remove(marker)
	})
}

// runLocal submits the jobs to a local agent and follows them. An interrupt stops the runs. It passes the run that is most worth
// inspecting to setLast: the last one, and in the end the first that failed.
func (p *Pipeline) runLocal(ctx context.Context, setLast func(sheaf.RunStub)) ([]sheaf.RunSummary, error) {
	if err := p.Submit(ctx, false, func(req api.SubmitRequest) (api.SubmitReply, error) { return p.Client.Submit(ctx, req) }); err != nil {
		return nil, err
	}
	setLast(p.Runs[len(p.Runs)-1])
	runs, err := p.Watch(ctx)
	if err != nil {
		return nil, errors.Join(err, p.stopAll(context.WithoutCancel(ctx), p.Runs))
	}
	if i := slices.IndexFunc(runs, func(s sheaf.RunSummary) bool { return s.Status != sheaf.RunSucceeded }); i >= 0 {
		setLast(runs[i].RunStub)
	}
	return runs, nil
}

func (p *Pipeline) stopAll(ctx context.Context, runs []sheaf.RunStub) (err error) {
	for _, run := range slices.Backward(runs) {
		if !run.Status.Terminal() {
			err = errors.Join(err, p.stop(ctx, run.ID))
		}
	}
	return err
}

// allRuns returns the runs of the agent, oldest first.
func (p *Pipeline) allRuns(ctx context.Context) ([]sheaf.RunStub, error) {
	var runs []sheaf.RunStub
	for params := (url.Values{}); ; {
		page, meta, err := p.Client.Runs(ctx, api.Read{Params: params})
		runs = append(runs, page...)
		if err != nil || meta.NextToken == "" {
			slices.SortStableFunc(runs, func(a, b sheaf.RunStub) int { return a.Submitted.Compare(b.Submitted) })
			return runs, err
		}
		params.Set("next_token", meta.NextToken)
	}
}

// prune deletes the earlier runs of the jobs that have just succeeded, and the runs of jobs that the file no longer has. The agent
// keeps those whose outputs are in use.
func (l *Local) prune(ctx context.Context, p *Pipeline, latest []sheaf.RunSummary) error {
	runs, err := p.allRuns(ctx)
	if err != nil {
		return err
	}
	for _, run := range slices.Backward(runs) {
		superseded := slices.ContainsFunc(latest, func(s sheaf.RunSummary) bool {
			return s.Name == run.Name && s.ID != run.ID && s.Status == sheaf.RunSucceeded
		})
		if !superseded && slices.ContainsFunc(l.all, func(job *sheaf.Job) bool { return job.Name == run.Name }) {
			continue
		}
		if err := p.Client.Delete(ctx, string(run.ID)); err != nil && sheaf.ClassOf(err) != sheaf.Conflict {
			return err
		}
	}
	return nil
}
