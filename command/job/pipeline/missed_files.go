package pipeline

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// missedFile in the state has, by job, the files next to the jobspec that tasks have looked for although no script names them.
const missedFile = "missed-files"

// MissedFiles lets a job whose tasks have missed files run once more with those, and so the jobs after it. What they miss after that fails
// the command. A nil value does nothing.
type MissedFiles struct {
	builder *flagjob.Builder
	path    string // of missedFile; "" without a state

	known     map[string][]string      // by job
	completed map[string]bool          // the jobs that get no further files in this command
	kept      map[string]sheaf.RunStub // by job: the runs that the next submission does not repeat
	traces    map[sheaf.RunID]*traceReport
}

// CheckMissedFiles returns the MissedFiles of runs that outlast their command: it submits nothing again. b has loaded the jobs.
func CheckMissedFiles(b *flagjob.Builder, jobs []*sheaf.Job) *MissedFiles {
	m := AttachKnownFiles(b, jobs, nil)
	for _, job := range jobs {
		m.completed[job.Name] = true
	}
	return m
}

// AttachKnownFiles gives jobs the files that they have missed in earlier commands. b has loaded them. state may be nil.
func AttachKnownFiles(b *flagjob.Builder, jobs []*sheaf.Job, state *statedir.Dir) *MissedFiles {
	m := &MissedFiles{builder: b, known: map[string][]string{}, completed: map[string]bool{}, kept: map[string]sheaf.RunStub{},
		traces: map[sheaf.RunID]*traceReport{}}
	if state == nil {
		return m
	}
	m.path = filepath.Join(state.Path, missedFile)
	if data, err := os.ReadFile(m.path); err == nil {
		_ = json.Unmarshal(data, &m.known) // without the list, the jobs find it again
	}
	for _, job := range jobs {
		m.known[job.Name] = b.AttachMissed(job, m.known[job.Name])
	}
	return m
}

func (m *MissedFiles) save() {
	data, _ := json.Marshal(m.known) // only strings
	if m.path != "" {
		_ = os.WriteFile(m.path, data, 0o600) // without the list, the jobs find it again
	}
}

func (m *MissedFiles) keptRun(job *sheaf.Job) (run sheaf.RunStub, found bool) {
	if m != nil {
		run, found = m.kept[job.Name]
	}
	return run, found
}

// report returns that of a run, or nil.
func (m *MissedFiles) report(id sheaf.RunID) *traceReport {
	if m == nil {
		return nil
	}
	return m.traces[id]
}

// ForgetRuns makes the next submission cover all jobs. m may be nil.
func (m *MissedFiles) ForgetRuns() {
	if m != nil {
		clear(m.kept)
	}
}

// AttachMissed gives the jobs the files that their ended runs have missed, and reports whether they need another submission.
func (p *Pipeline) AttachMissed(ctx context.Context, runs []sheaf.RunSummary) (needsRerun bool, err error) {
	m := p.Missed
	if m == nil {
		return false, nil
	}
	clear(m.kept)
	for i, job := range p.Jobs {
		s := runs[i]
		if m.traces[s.ID] == nil {
			if m.traces[s.ID], err = p.readTraces(ctx, job, s); err != nil {
				return false, err
			}
		}
		missed := m.traces[s.ID].missed
		var added []string
		if paths, _ := missed.Paths(); !m.completed[job.Name] {
			added = m.builder.AttachMissed(job, paths)
		}
		if len(added) > 0 {
			m.known[job.Name], m.completed[job.Name] = append(m.known[job.Name], added...), true
		} else if !p.awaitsRerun(job, m.kept) {
			if err := missed.Err(); err != nil && s.Status == sheaf.RunSucceeded { // a failure has a warning
				m.save()
				return false, err
			}
			m.kept[job.Name] = s.RunStub
		}
	}
	if len(m.kept) == len(p.Jobs) {
		return false, nil
	}
	m.save()
	return true, nil
}

// awaitsRerun reports whether a job needs one that runs again, and none that has failed and does not.
func (p *Pipeline) awaitsRerun(job *sheaf.Job, kept map[string]sheaf.RunStub) bool {
	needs := slices.DeleteFunc(jobspec.Dependencies(job), func(name string) bool { return !p.has(name) })
	runsAgain := func(name string) bool { return kept[name].ID == "" }
	hasFailed := func(name string) bool { return !runsAgain(name) && kept[name].Status != sheaf.RunSucceeded }
	return slices.ContainsFunc(needs, runsAgain) && !slices.ContainsFunc(needs, hasFailed)
}

// MissesFiles returns a function that reports whether a partition of a job is the first to miss a file, so that the job will run again.
func (p *Pipeline) MissesFiles(job *sheaf.Job) func(api.Ended) bool {
	if p.Missed == nil || p.Missed.completed[job.Name] {
		return func(api.Ended) bool { return false }
	}
	r, checked := &traceReport{job: job, missed: p.Missed.builder.NewMissed(job)}, 0
	return func(e api.Ended) bool {
		_ = r.add(e) // it returns no error
		paths, _ := r.missed.Paths()
		isNew := len(paths) > checked
		checked = len(paths)
		trial := *job
		trial.Task.Files = slices.Clone(job.Task.Files)
		return isNew && len(p.Missed.builder.AttachMissed(&trial, paths)) > 0
	}
}

// PrintMissed prints the warnings that follow from the traces of a run.
func (p *Pipeline) PrintMissed(id sheaf.RunID) { p.Missed.report(id).print(p.UI) }

func (p *Pipeline) has(name string) bool {
	return slices.ContainsFunc(p.Jobs, func(job *sheaf.Job) bool { return job.Name == name })
}
