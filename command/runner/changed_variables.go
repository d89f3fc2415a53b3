package runner

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"maps"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// variablesFile is a file in the state directory. It maps each job to the environment in which its oldest reusable results ran.
// A trial leaves older results reusable, so its environment is an additional entry, JOB/NUMBER.
const variablesFile = "variables.json"

// variableWatch finds the environment variables that have changed since reused partitions ran.
type variableWatch struct {
	ui        *output.UI
	jobs      []*sheaf.Job
	path      string
	environ   []string
	current   *envvar.Snapshot
	snapshots map[string]*envvar.Snapshot // by job
}

// watchVariables reads the snapshots in dir.
func watchVariables(ui *output.UI, jobs []*sheaf.Job, dir string) *variableWatch {
	w := &variableWatch{ui: ui, jobs: jobs, path: filepath.Join(dir, variablesFile), environ: os.Environ()}
	w.current, w.snapshots = envvar.Take(w.environ), readSnapshots(w.path)
	return w
}

// changed returns the variables that have changed for a job. w may be nil.
func (w *variableWatch) changed(job *sheaf.Job) []string {
	if w == nil {
		return nil
	}
	changed := w.snapshots[job.Name].Changed(w.environ, job.Task.Env)
	for name, snapshot := range w.snapshots {
		if strings.HasPrefix(name, job.Name+"/") {
			changed = append(changed, snapshot.Changed(w.environ, job.Task.Env)...)
		}
	}
	slices.Sort(changed)
	return slices.Compact(changed)
}

// noteSubmitted records the current environment for the jobs that have no snapshot, and for those whose runs reuse nothing.
func (w *variableWatch) noteSubmitted(p *pipeline.Pipeline) {
	var names []string
	for _, job := range w.jobs {
		switch {
		case w.snapshots[job.Name] == nil, !job.Trial && (p.Rerun || p.Renewed[job.Name] != ""):
			names = append(names, job.Name)
		case job.Trial && len(w.changed(job)) > 0:
			names = append(names, job.Name+"/"+strconv.FormatInt(time.Now().UnixNano(), 10))
		}
	}
	w.record(names)
}

// readSnapshots returns an empty map if the file is missing or corrupt.
func readSnapshots(path string) map[string]*envvar.Snapshot {
	var snapshots map[string]*envvar.Snapshot
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &snapshots)
	}
	if err != nil || snapshots == nil {
		return map[string]*envvar.Snapshot{}
	}
	return snapshots
}

// report names the variables that have changed for jobs with reused partitions. Jobs that ran in full get the current snapshot.
func (w *variableWatch) report(runs []sheaf.RunSummary) {
	var changed, renewed []string
	for i, run := range runs {
		job := w.jobs[i]
		switch {
		case run.Partitions.Reused > 0 && job.Task.Driver == "exec":
			changed = append(changed, w.changed(job)...)
		case run.Partitions.Reused == 0 && run.Status == sheaf.RunSucceeded && !job.Trial:
			renewed = append(renewed, job.Name)
		}
	}
	if len(changed) > 0 {
		slices.Sort(changed)
		w.ui.Notef("variables have changed since the reused partitions ran: %s; if that changes their results, add -rerun",
			phrase.Escape(strings.Join(slices.Compact(changed), ", ")))
	}
	w.record(renewed)
}

// record stores the current snapshot for the named jobs.
func (w *variableWatch) record(jobs []string) {
	dirty := false
	for _, name := range jobs {
		dirty = dirty || w.snapshots[name] != w.current
		maps.DeleteFunc(w.snapshots, func(key string, _ *envvar.Snapshot) bool { return strings.HasPrefix(key, name+"/") })
		w.snapshots[name] = w.current
	}
	if !dirty {
		return
	}
	data, _ := json.Marshal(w.snapshots) // strings cannot fail
	if err := os.WriteFile(w.path, data, 0o600); err != nil {
		w.ui.Warnf("later runs will not name changed variables: %v", err)
	}
}
