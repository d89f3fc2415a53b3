package pipeline

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/sheaf"
)

// editsFile in the state directory has the watches of the jobs that are running, or whose results must not be reused.
const editsFile = "edits.json"

// editWatch notices that a program or data file of a job changes while it runs. Reuse compares their content at the start, so it would
// trust the results once that content is back.
type editWatch struct {
	Versions map[string]uint64 `json:"versions,omitempty"` // by path
	Edited   string            `json:"edited,omitempty"`   // a file that changed during a run; it stays until the job has run again
}

// changed returns a file that has changed since the watch began, or "".
func (w editWatch) changed() string {
	for _, path := range slices.Sorted(maps.Keys(w.Versions)) {
		if journal.Version(path) != w.Versions[path] {
			return path
		}
	}
	return ""
}

// loadEdits finds the jobs that must run again. After kill -9, nobody knows whether a change came before it.
func (p *Pipeline) loadEdits(dir string) error {
	p.edits = map[string]editWatch{}
	data, err := os.ReadFile(filepath.Join(dir, editsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var watches map[string]editWatch
	if err := json.Unmarshal(data, &watches); err != nil {
		p.UI.Warnf("%s is corrupt, so everything runs: %v", filepath.Join(dir, editsFile), err)
		p.Rerun = true
	}
	for job, w := range watches {
		if w.Edited == "" {
			w.Edited = w.changed()
		}
		if w.Edited != "" {
			p.edits[job] = editWatch{Edited: w.Edited}
		}
	}
	return nil
}

// reruns reports whether a job must reuse nothing.
func (p *Pipeline) reruns(job string) bool { return p.Rerun || p.edits[job].Edited != "" }

// watchEdits begins to watch the files of the jobs.
func (p *Pipeline) watchEdits(ctx context.Context, dir string) error {
	for _, job := range p.Jobs {
		if !job.Reuse {
			continue
		}
		paths, err := localagent.ComparedFiles(ctx, job)
		if err != nil {
			return err
		}
		w := editWatch{Versions: map[string]uint64{}, Edited: p.edits[job.Name].Edited}
		for _, path := range paths {
			w.Versions[path] = journal.Version(path)
		}
		if p.edits[job.Name] = w; w.Edited != "" {
			p.UI.Notef("job %q reuses nothing: %q changed during an earlier run", job.Name, w.Edited)
		}
	}
	return p.saveEdits(dir)
}

// endEdits ends the watches. runs is empty after an interrupt.
func (p *Pipeline) endEdits(dir string, runs []sheaf.RunSummary) error {
	for i, job := range p.Jobs {
		w, ended := p.edits[job.Name], i < len(runs)
		if ended && runs[i].Status == sheaf.RunSucceeded {
			w.Edited = ""
		}
		if path := w.changed(); path != "" && (!ended || runs[i].Partitions.Succeeded > 0) {
			p.UI.Warnf("%q changed during the run, so job %q may have used several versions of it\nthe next run repeats the job",
				path, job.Name)
			w.Edited = path
		}
		if p.edits[job.Name] = (editWatch{Edited: w.Edited}); w.Edited == "" {
			delete(p.edits, job.Name)
		}
	}
	return p.saveEdits(dir)
}

func (p *Pipeline) saveEdits(dir string) error {
	path := filepath.Join(dir, editsFile)
	data, err := json.Marshal(p.edits)
	if err == nil {
		err = os.WriteFile(path+".new", data, 0o600)
	}
	if err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
