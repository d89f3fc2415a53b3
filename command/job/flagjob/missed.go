package flagjob

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/ignore"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
)

// Missed finds the files next to a jobspec that the tasks of a job have looked for, but that were not sent with it.
type Missed struct {
	*deps.Missed
	dir      *jobfiles.Dir
	job      *sheaf.Job
	withheld deps.Behind // by -via
}

// NewMissed returns an empty Missed for a job of the file that was loaded.
func (b *Builder) NewMissed(job *sheaf.Job) *Missed {
	m := &Missed{dir: b.dir, job: job, withheld: b.Withheld.Paths.Behind()}
	m.Missed = deps.NewMissed(deps.Behind{Names: m.names, Absence: m.absence}, nil, TaskScripts(&job.Task)...)
	return m
}

// isBeside reports whether a path of a trace stands for one below the jobspec's directory. Inputs and outputs may have the same names.
func (m *Missed) isBeside(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return m.dir != nil && name != "." && filepath.IsLocal(name) && !m.dir.IsOwn(name) &&
		!slices.Contains(jobfiles.LinkNames(m.job, &m.job.Task), top)
}

// fromWorkDir returns the path of a name relative to the working directory, as -via knows it.
func (m *Missed) fromWorkDir(name string) string {
	return jobfiles.RelativeDir(".", filepath.Join(m.dir.Path, name))
}

func (m *Missed) isWithheld(name string) bool {
	return m.withheld.Absence(m.fromWorkDir(name)) != deps.Intended
}

func (m *Missed) names(dir string) []string {
	if !m.isBeside(dir) {
		return nil
	}
	return append(deps.Disk{}.Names(filepath.Join(m.dir.Path, dir)), m.withheld.Names(m.fromWorkDir(dir))...)
}

func (m *Missed) absence(name string) deps.Absence {
	if !m.isBeside(name) || !(&deps.Scope{Dir: m.dir.Path}).Counts(name+"/any", 0) { // as for caches
		return deps.Intended
	}
	if _, err := os.Stat(filepath.Join(m.dir.Path, name)); err != nil {
		return m.withheld.Absence(m.fromWorkDir(name))
	}
	switch m.dir.Kind(name) {
	case ignore.Forbidden:
		return deps.Intended
	case ignore.Tool:
		return deps.OfTool
	default:
		return deps.Unsent
	}
}

// AttachMissed adds files next to the jobspec to the task of a job, and returns those that were new. It leaves out directories, secrets,
// the files of tools, and what does not fit.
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

// Err returns an error if a task has asked for a file that it needs. Its result may be that of missing settings.
func (m *Missed) Err() error {
	if _, needed := m.Paths(); len(needed) > 0 {
		return exit.Errorf(exit.RunFailed, "%s", m.describe(needed))
	}
	return nil
}

// MayMissFiles reports whether the tasks of a job could look for a file next to the jobspec that does not travel with it.
func (b *Builder) MayMissFiles(job *sheaf.Job) bool {
	if b.dir == nil || job.Task.Driver != "exec" || job.Task.Workspace != nil || job.Task.Config[sheaf.WorkDirArgument] != nil {
		return false
	}
	entries, _ := os.ReadDir(b.dir.Path) // then there is nothing to send
	m := &Missed{dir: b.dir, job: job, withheld: b.Withheld.Paths.Behind()}
	return len(b.Withheld.Paths) > 0 || slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		return jobfiles.Index(job.Task.Files, e.Name()) < 0 && m.absence(e.Name()) == deps.Unsent
	})
}

// Warning returns the warning about the missed files, or "".
func (m *Missed) Warning() string {
	if all, _ := m.Paths(); len(all) > 0 {
		return m.describe(all)
	}
	return ""
}

// describe names some missed paths, with the remedy for the first.
func (m *Missed) describe(paths []string) string {
	var names phrase.Examples
	for _, name := range paths {
		if info, err := os.Stat(filepath.Join(m.dir.Path, name)); err == nil && info.IsDir() {
			name += "/"
		}
		names.Add(name)
	}
	return fmt.Sprintf("job %q looked for files that are next to the jobspec, but were not sent: %s\n"+
		"%s; list those that it does not need in .sheafignore", m.job.Name, names, m.remedy(paths[0]))
}

func (m *Missed) remedy(name string) string {
	info, err := os.Stat(filepath.Join(m.dir.Path, name))
	switch {
	case m.isWithheld(name):
		return "add -with " + phrase.ShellQuote(m.fromWorkDir(name))
	case m.dir.Kind(name) == ignore.Secret:
		return fmt.Sprintf("%[1]q looks like a secret: give its task a secret block, or add file %[1]q {}", name)
	case m.dir.Kind(name) == ignore.Tool, err == nil && info.Size() > jobspec.MaxFileBytes:
		return fmt.Sprintf("make %q an input", name)
	case err == nil && info.IsDir() && m.job.Task.IsShell():
		return "add the comment # " + phrase.Escape(phrase.ShellQuote(name+"/")) + " to its shell, or make large ones an input"
	}
	return fmt.Sprintf("add file %q {} to its task, or make large ones an input", name)
}
