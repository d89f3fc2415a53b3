package flagjob

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
)

// Missed finds the files next to a jobspec that the tasks of a job have looked for, but that were not sent with it.
type Missed struct {
	deps.MissFinder
	dir    *jobfiles.Dir
	job    *sheaf.Job
	paths  map[string]bool
	secret string // the first secret file that a task has looked for
}

// NewMissed returns an empty Missed for a job of the file that was loaded.
func (b *Builder) NewMissed(job *sheaf.Job) *Missed {
	m := &Missed{dir: b.dir, job: job, paths: map[string]bool{}}
	m.Unlisted = func(name string, l deps.Listing, failed bool) bool { m.addUnlisted(name, l, failed); return false }
	m.Absent = func(name string) bool { m.add(name, true); return false } // the job runs again with the file
	m.Names = func(dir string) []string {
		if !m.isBeside(dir) {
			return nil
		}
		return deps.Disk{}.Names(filepath.Join(m.dir.Path, dir))
	}
	return m
}

// isBeside reports whether a path of a trace stands for one below the jobspec's directory. Inputs and outputs may have the same names.
func (m *Missed) isBeside(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return m.dir != nil && name != "." && filepath.IsLocal(name) && !m.dir.IsOwn(name) &&
		!slices.Contains(jobfiles.LinkNames(m.job, &m.job.Task), top)
}

// addUnlisted adds a path that a task has not seen in a listing. Where Python lists for modules, only those count, after a failure.
func (m *Missed) addUnlisted(name string, l deps.Listing, failed bool) {
	if !l.Python || failed && deps.IsModule(name) {
		m.add(name, false)
	}
}

// add adds a path. isNamed means that the task has asked for it by its name.
func (m *Missed) add(name string, isNamed bool) {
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
	if m.dir.EnclosingSecret(name) != "" {
		if isNamed {
			m.secret = cmp.Or(m.secret, name)
		}
		return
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
	if b.dir == nil {
		return nil
	}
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

// Err returns an error if a task has looked for a secret file. Its result may be that of missing settings.
func (m *Missed) Err() error {
	if m.secret == "" {
		return nil
	}
	return exit.Errorf(exit.RunFailed, "job %[1]q looked for the secret file %[2]q, which was not sent\n"+
		"give its task a secret block, or add file %[2]q {}; if it does not need the file, list that in .sheafignore", m.job.Name, m.secret)
}

// MayMissFiles reports whether the tasks of a job could look for a file next to the jobspec that does not travel with it.
func (b *Builder) MayMissFiles(job *sheaf.Job) bool {
	if b.dir == nil || job.Task.Driver != "exec" || job.Task.Workspace != nil || job.Task.Config[sheaf.WorkDirArgument] != nil {
		return false
	}
	entries, _ := os.ReadDir(b.dir.Path) // then there is nothing to send
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		name := e.Name()
		return !b.dir.IsOwn(name) && !b.dir.Ignores(name, e.IsDir()) && jobfiles.Index(job.Task.Files, name) < 0 &&
			!slices.Contains(jobfiles.LinkNames(job, &job.Task), name)
	})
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
