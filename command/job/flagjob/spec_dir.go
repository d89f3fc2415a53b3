package flagjob

import (
	"net/url"
	"os"
	"path"
	"path/filepath"

	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// specDir is the directory of a jobspec. Its paths are slash-separated and relative to it.
type specDir struct {
	*project.Filter
	path   string
	local  bool         // the jobs are those of `agent run FILE`
	own    []string     // the jobspec, its files of variables, and -o
	data   []string     // the sources of the inputs of all jobs, and the names of their outputs
	jobs   []*sheaf.Job // all of the file
	linked []string     // the environments that exec tasks find as links
}

func (b *Builder) newSpecDir(src jobspec.Source, jobs []*sheaf.Job, local bool) (*specDir, error) {
	filter, err := project.NewFilter(src.Dir)
	d := &specDir{Filter: filter, path: src.Dir, local: local, jobs: jobs}
	own := append([]string{filepath.Join(src.Dir, filepath.Base(src.Name)), b.ResultDir}, b.vars.files...)
	for _, job := range jobs {
		if b.ResultDir != "" { // it may be this directory
			own = append(own, filepath.Join(b.ResultDir, job.Name))
		}
		for _, in := range job.Inputs {
			if source, err := url.Parse(in.Source); err == nil && source.Scheme == "file" {
				d.data = append(d.data, relativeDir(src.Dir, filepath.FromSlash(source.Path)))
			}
		}
		for _, out := range job.Outputs {
			d.data = append(d.data, out.Name)
		}
	}
	for _, p := range own {
		d.own = append(d.own, relativeDir(src.Dir, p))
	}
	if b.LinkEnvironments {
		entries, _ := os.ReadDir(src.Dir) // a shell would not find them either
		for _, e := range entries {
			if d.isEnvironment(e.Name()) {
				d.linked = append(d.linked, e.Name())
			}
		}
	}
	return d, err
}

// Environments returns the absolute paths of the environments that [Builder.LinkEnvironments] has found.
func (b *Builder) Environments() (dirs []string) {
	for _, name := range b.dir.linked {
		dirs = append(dirs, filepath.Join(b.dir.path, name))
	}
	return dirs
}

func (d *specDir) isEnvironment(p string) bool {
	return path.Base(p) == "node_modules" || project.IsEnvironment(filepath.Join(d.path, p))
}

// withholds reports whether a match of a glob stays behind. A secret is sent only if a script spells out its path. A guess also leaves out
// what is ignored, and the data of the jobs.
func (d *specDir) withholds(name, glob string, guess bool) bool {
	if enclosing(d.own, name) != "" {
		return true
	}
	for p := name; p != "."; p = path.Dir(p) {
		if !guess && sheaf.PathWithin("/"+glob, "/"+globEscaper.Replace(p)) {
			break
		}
		if d.IsSecret(p) {
			return true
		}
		if info, err := os.Stat(filepath.Join(d.path, p)); guess && d.Ignores(p, err == nil && info.IsDir()) {
			return true
		}
	}
	return guess && enclosing(d.data, name) != ""
}

// enclosing returns the first of dirs that is a path or contains it, or "".
func enclosing(dirs []string, p string) string {
	for _, dir := range dirs {
		if dir != "" && sheaf.PathWithin("/"+p, "/"+dir) {
			return dir
		}
	}
	return ""
}

// linkNames returns the names under which a task finds its inputs and outputs in its working directory.
func linkNames(j *sheaf.Job, t *sheaf.Task) (names []string) {
	if !t.IsShell() {
		return nil
	}
	if t != &j.Task {
		j = j.Reducing()
	}
	for _, in := range j.Inputs {
		names = append(names, in.Name)
	}
	for _, out := range j.Outputs {
		names = append(names, out.Name)
	}
	return names
}

// relativeDir returns the slash-separated path of a directory below base, or "" if it is not there.
func relativeDir(base, dir string) string {
	absBase, _ := hostpath.Abs(base) // Rel fails if this does
	absDir, _ := hostpath.Abs(dir)
	rel, err := filepath.Rel(absBase, absDir)
	if dir == "" || err != nil || rel == "." || !filepath.IsLocal(rel) {
		return ""
	}
	return filepath.ToSlash(rel)
}
