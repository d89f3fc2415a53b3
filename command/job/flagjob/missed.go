package flagjob

import (
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
)

// Missed finds the files next to a jobspec that the tasks of a job have looked for, but that were not sent with it.
type Missed struct {
	deps.MissFinder
	dir   *jobfiles.Dir
	job   *sheaf.Job
	paths map[string]bool
}

// NewMissed returns an empty Missed for a job of the file that was loaded.
func (b *Builder) NewMissed(job *sheaf.Job) *Missed {
	m := &Missed{dir: b.dir, job: job, paths: map[string]bool{}}
	m.Absent, m.Unlisted = m.add, m.addUnlisted
	m.Names = func(dir string) []string {
		if !m.isBeside(dir) {
			return nil
		}
		return deps.Disk{}.Names(filepath.Join(m.dir.Path, dir))
	}
	return m
}

// isBeside reports whether a path of a trace stands for one below the jobspec's directory.
func (m *Missed) isBeside(name string) bool {
	return m.dir != nil && name != "." && filepath.IsLocal(name) && !m.dir.IsOwn(name)
}

// addUnlisted adds a path that a task has not seen in a listing. Where Python lists for modules, only those count, after a failure.
func (m *Missed) addUnlisted(name string, l deps.Listing, failed bool) {
	if !l.Python || failed && deps.IsModule(name) {
		m.add(name)
	}
}

func (m *Missed) add(name string) {
	if !m.isBeside(name) {
		return
	}
	info, err := os.Stat(filepath.Join(m.dir.Path, name))
	if err != nil || m.dir.Ignores(name, info.IsDir()) {
		return
	}
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if m.dir.Ignores(dir, true) {
			return
		}
	}
	if info.IsDir() {
		name += "/"
	}
	m.paths[name] = true
}

// Paths returns the missed files, and the directories with a final slash.
func (m *Missed) Paths() []string { return slices.Sorted(maps.Keys(m.paths)) }

// AttachMissed adds files next to the jobspec to the task of a job, and returns those that were new. It leaves out directories, secrets,
// and what does not fit.
func (b *Builder) AttachMissed(job *sheaf.Job, names []string) (added []string) {
	for _, name := range names {
		before := job.Task.Files
		b.dir.AttachFile(job, name)
		if len(job.Task.Files) > len(before) && jobspec.CheckLocal(job, nil) == nil { // the files of a reduce count too
			added = append(added, name)
		} else {
			job.Task.Files = before
		}
	}
	return added
}

// Warning returns the warning about the missed files, or "".
func (m *Missed) Warning() string {
	paths := m.Paths()
	if len(paths) == 0 {
		return ""
	}
	var names phrase.Examples
	for _, name := range paths {
		names.Add(name)
	}
	remedy := fmt.Sprintf("add file %q {} to its task", paths[0])
	if m.job.Task.IsShell() {
		remedy = "add the comment # " + phrase.Escape(phrase.ShellQuote(paths[0])) + " to its shell"
	}
	return fmt.Sprintf("job %q looked for files that are next to the jobspec, but were not sent: %s\n"+
		"%s, or make large ones an input; list those that it does not need in .sheafignore", m.job.Name, names, remedy)
}
