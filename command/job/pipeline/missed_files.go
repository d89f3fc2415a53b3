package pipeline

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// missedFile in the state has, by job, the files next to the jobspec that tasks have looked for although no script names them.
const missedFile = "missed-files"

// attachKnownFiles gives the jobs the files that they have missed in earlier commands, and returns the list.
func (p *Pipeline) attachKnownFiles() map[string][]string {
	known := map[string][]string{}
	if p.StateDir == "" {
		return known
	}
	if data, err := os.ReadFile(filepath.Join(p.StateDir, missedFile)); err == nil {
		_ = json.Unmarshal(data, &known) // without the list, the jobs find it again
	}
	for _, job := range p.Jobs {
		known[job.Name] = p.Builder.AttachMissed(job, known[job.Name])
	}
	return known
}

func (p *Pipeline) saveKnownFiles(known map[string][]string) {
	data, _ := json.Marshal(known) // only strings
	if p.StateDir != "" {
		_ = os.WriteFile(filepath.Join(p.StateDir, missedFile), data, 0o600) // as above
	}
}

// runToEnd submits the jobs and follows them. A job whose tasks have missed files runs once more with those, and so do the jobs after it.
// submitted is called after each submission.
func (p *Pipeline) runToEnd(ctx context.Context, send func(api.SubmitRequest) (api.SubmitReply, error),
	submitted func()) ([]sheaf.RunSummary, error) {
	known, completed := p.attachKnownFiles(), map[string]bool{}
	p.traces = map[sheaf.RunID]*traceReport{}
	for kept := map[string]sheaf.RunStub{}; ; {
		if err := p.submit(ctx, false, send, kept); err != nil {
			return nil, err
		}
		submitted()
		runs, err := p.Watch(ctx)
		if err != nil {
			return nil, err
		}
		clear(kept)
		for i, job := range p.Jobs {
			s := runs[i]
			if p.traces[s.ID] == nil {
				if p.traces[s.ID], err = p.readTraces(ctx, job, s); err != nil {
					return nil, err
				}
			}
			var added []string
			if !completed[job.Name] {
				added = p.Builder.AttachMissed(job, p.traces[s.ID].missed.Paths())
			}
			if len(added) > 0 {
				known[job.Name], completed[job.Name] = append(known[job.Name], added...), true
			} else if !p.awaitsRerun(job, kept) {
				kept[job.Name] = s.RunStub
			}
		}
		if len(kept) == len(p.Jobs) {
			return runs, nil
		}
		p.saveKnownFiles(known)
	}
}

// awaitsRerun reports whether a job needs one that runs again, and none that has failed and does not.
func (p *Pipeline) awaitsRerun(job *sheaf.Job, kept map[string]sheaf.RunStub) bool {
	needs := slices.DeleteFunc(jobspec.Dependencies(job), func(name string) bool { return !p.has(name) })
	runsAgain := func(name string) bool { return kept[name].ID == "" }
	hasFailed := func(name string) bool { return !runsAgain(name) && kept[name].Status != sheaf.RunSucceeded }
	return slices.ContainsFunc(needs, runsAgain) && !slices.ContainsFunc(needs, hasFailed)
}
