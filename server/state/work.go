package state

import (
	"maps"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Work has the parts of a run's job that a start can vary. Changing this list changes how entries apply, and needs a level.
type Work struct {
	Name       string
	Parameters map[string]string
	Sources    []string // without the runs that they are pinned to
	Split      *sheaf.Split
	Tasks      []sheaf.Task
}

// JobWork returns the work of a run's job.
func JobWork(job *sheaf.Job) Work {
	w := Work{Name: job.Name, Parameters: map[string]string{}, Split: job.Split, Tasks: []sheaf.Task{job.Task}}
	for _, p := range job.Parameters {
		if p.Value != nil {
			w.Parameters[p.Name] = *p.Value
		}
	}
	for _, in := range job.Inputs {
		if _, output, ok := sheaf.CutResult(in.Source); ok {
			in.Source = output
		}
		w.Sources = append(w.Sources, in.Source)
	}
	if job.Reduce != nil {
		w.Tasks = append(w.Tasks, job.Reduce.Task)
	}
	for i, t := range w.Tasks {
		env := map[string]string{}
		maps.Copy(env, t.Env)
		delete(env, sheaf.ScheduledAtVariable) // each start of a standing job sets it
		files := slices.Clone(t.Files)
		for k := range files {
			files[k].Modified = time.Time{} // as for reuse
		}
		w.Tasks[i] = sheaf.Task{Config: t.Config, Env: env, Files: files, Setup: t.Setup}
	}
	return w
}
