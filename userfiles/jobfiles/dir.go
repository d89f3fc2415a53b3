// Package jobfiles finds the files beside a jobspec that its tasks need, and puts them into the job. The command line and the HTTP API
// share these rules.
package jobfiles

import (
	"net/url"
	"os"
	"path"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

// Dir is the directory of a jobspec. Its paths are slash-separated and relative to it.
type Dir struct {
	rules *ignore.Rules
	Path  string
	Local bool         // the jobs are those of `agent run FILE`
	Jobs  []*sheaf.Job // all of the file

	name   string   // of the jobspec
	own    []string // the jobspec, its files of variables, and -o
	data   []string // the sources of the inputs of all jobs, and the names of their outputs
	linked []string // the environments that exec tasks find as links

	secretFiles []string
	isLasting   bool
}

// Options describe the command that has read a jobspec.
type Options struct {
	Local     bool     // as in Dir
	ResultDir string   // -o, or ""
	VarFiles  []string // never travel
	// LinkEnvironments says that tasks will find the environments of the directory as links.
	LinkEnvironments bool
	SecretFiles      []string // of -secret
	IsLasting        bool     // the cluster will store the jobs
}

// NewDir returns the directory of a jobspec with these jobs.
func NewDir(src jobspec.Source, jobs []*sheaf.Job, rules *ignore.Rules, o Options) *Dir {
	if o.IsLasting {
		rules.ForgetListed()
	}
	d := &Dir{rules: rules, Path: src.Dir, Local: o.Local, Jobs: jobs, name: filepath.Base(src.Name),
		secretFiles: o.SecretFiles, isLasting: o.IsLasting}
	own := append([]string{filepath.Join(src.Dir, d.name), o.ResultDir}, o.VarFiles...)
	for _, job := range jobs {
		if o.ResultDir != "" { // it may be this directory
			own = append(own, filepath.Join(o.ResultDir, job.Name))
		}
		for _, in := range job.Inputs {
			if source, err := url.Parse(in.Source); err == nil && source.Scheme == "file" {
				d.data = append(d.data, RelativeDir(src.Dir, filepath.FromSlash(source.Path)))
			}
		}
		for _, out := range job.Outputs {
			d.data = append(d.data, out.Name)
		}
	}
	for _, p := range own {
		d.own = append(d.own, RelativeDir(src.Dir, p))
	}
	if o.LinkEnvironments {
		entries, _ := os.ReadDir(src.Dir) // a shell would not find them either
		for _, e := range entries {
			if d.isEnvironment(e.Name()) {
				d.linked = append(d.linked, e.Name())
			}
		}
	}
	return d
}

// Environments returns the absolute paths of the environments that [Options.LinkEnvironments] has found.
func (d *Dir) Environments() (dirs []string) {
	for _, name := range d.linked {
		dirs = append(dirs, filepath.Join(d.Path, name))
	}
	return dirs
}

// Kind returns the kind of a path. The value of a secret of the jobs is one too.
func (d *Dir) Kind(name string) ignore.Kind {
	kind := d.rules.Kind(filepath.Join(d.Path, name))
	if kind < ignore.Secret && d.EnclosingSecret(name) != "" {
		return ignore.Secret
	}
	return kind
}

// IsOwn reports whether a path belongs to the command, and not to its jobs.
func (d *Dir) IsOwn(name string) bool { return Enclosing(d.own, name) != "" }

// AttachFile adds a regular file to the task of a job, unless its kind keeps it back, a link of the task hides it, or it does not fit.
func (d *Dir) AttachFile(job *sheaf.Job, name string) {
	isWithheld := Enclosing(LinkNames(job, &job.Task), name) != "" || d.IsOwn(name) || d.Kind(name) > ignore.Private
	if !isWithheld && IsRegular(filepath.Join(d.Path, name)) && Index(job.Task.Files, name) < 0 {
		attachGlob(&job.Task, d.Path, globEscaper.Replace(name), func(string) bool { return false })
	}
}

func (d *Dir) isEnvironment(p string) bool {
	return path.Base(p) == "node_modules" || ignore.IsEnvironment(filepath.Join(d.Path, p))
}

// withholds reports whether a match of a glob stays behind. A secret is sent only if a script spells out its path. A guess also leaves out
// what is ignored, and the data of the jobs.
func (d *Dir) withholds(name, glob string, guess bool) bool {
	if d.IsOwn(name) {
		return true
	}
	if guess {
		return d.rules.Kind(filepath.Join(d.Path, name)) > ignore.Private || Enclosing(d.data, name) != ""
	}
	secret := d.enclosingSecretFile(name)
	return secret != "" && !sheaf.PathWithin("/"+glob, "/"+globEscaper.Replace(secret))
}

// Enclosing returns the first of dirs that is a path or contains it, or "".
func Enclosing(dirs []string, p string) string {
	for _, dir := range dirs {
		if dir != "" && sheaf.PathWithin("/"+p, "/"+dir) {
			return dir
		}
	}
	return ""
}

// LinkNames returns the names under which a task finds its inputs and outputs in its working directory.
func LinkNames(j *sheaf.Job, t *sheaf.Task) (names []string) {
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

// RelativeDir returns the slash-separated path of a directory below base, or "" if it is not there.
func RelativeDir(base, dir string) string {
	absBase, _ := hostpath.Abs(base) // Rel fails if this does
	absDir, _ := hostpath.Abs(dir)
	rel, err := filepath.Rel(absBase, absDir)
	if dir == "" || err != nil || rel == "." || !filepath.IsLocal(rel) {
		return ""
	}
	return filepath.ToSlash(rel)
}
