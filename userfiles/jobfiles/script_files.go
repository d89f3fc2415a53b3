package jobfiles

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// NamesScripts reports whether the files that a task names travel with it on every target. A program of a node may mean that node's files.
func NamesScripts(t *sheaf.Task) bool { return t.IsShell() || t.Driver == "wasm" }

// AttachScripts adds the files next to a jobspec that the arguments of a task name, and those that these name or import in turn. The
// task finds them under their relative paths, and reuse compares them. env has further variables that the task will get.
func (d *Dir) AttachScripts(ctx context.Context, j *sheaf.Job, t *sheaf.Task, env map[string]string) error {
	s := scriptSearch{dir: d, task: t, refs: taskReferences(t, d.Path, env), tried: map[triedGlob]bool{}, journals: map[string]string{}}
	s.skip = slices.Concat(LinkNames(j, t), []string{d.name}, d.linked) // editing one job of the file must not affect the others
	s.code = slices.Concat(Argv(t), slices.Collect(maps.Values(t.Env)), slices.Collect(maps.Values(env)))
	if t.Driver != "wasm" {
		return s.run(ctx)
	}
	if t != &j.Task {
		j = j.Reducing()
	}
	if slices.ContainsFunc(j.Outputs, func(o sheaf.Output) bool { return o.Path == sheaf.WorkingDir }) { // they would be in the result
		return nil
	}
	s.mounts = moduleMounts(j)
	s.skip = append(s.skip, s.mounts...)
	return s.run(ctx)
}

// moduleMounts returns the paths at which a module sees something else than the files of its job. Its working directory is its root.
func moduleMounts(j *sheaf.Job) []string {
	paths := []string{"tmp", "dev"}
	for _, in := range j.Inputs {
		paths = append(paths, strings.TrimPrefix(in.Mount, "/"))
	}
	for _, out := range j.Outputs {
		paths = append(paths, strings.TrimPrefix(out.Path, "/"))
	}
	return paths
}

// taskReferences returns what the arguments and variables of a task refer to.
func taskReferences(t *sheaf.Task, dir string, extraEnv map[string]string) references {
	args, _ := t.Config["args"].([]any)
	if t.IsShell() {
		args = []any{shellscript.WithoutPrelude(fmt.Sprint(args[1]))}
	}
	refs := references{root: dir}
	refs.addCode(".", strings.Join(Argv(t), " "), callChain)
	for _, arg := range args {
		refs.addScript(".", strings.ReplaceAll(fmt.Sprint(arg), "$${", "${"), true)
	}
	refs.names = scriptscan.NamedPaths(".", fmt.Sprintln(args...))
	for _, arg := range args {
		refs.names = append(refs.names, path.Clean(fmt.Sprint(arg)))
	}
	if t.Driver == "wasm" {
		return refs
	}
	for _, env := range []map[string]string{t.Env, extraEnv} {
		for _, value := range slices.Sorted(maps.Values(env)) {
			refs.names = append(refs.names, path.Clean(value))
		}
	}
	return refs
}

// scriptSearch adds files to a task until none of them refers to another.
type scriptSearch struct {
	dir  *Dir
	task *sheaf.Task
	refs references // that are not tried yet

	code     []string // the arguments, variables and scripts of the task
	skip     []string // paths that are not sent
	mounts   []string // of a module; no file may be within one, or above it
	tried    map[triedGlob]bool
	linked   linkedScripts
	journals map[string]string // of databases: their paths on this machine, by their names in the job
}

type triedGlob struct {
	glob  string
	guess bool
}

// run tries single files first. Globs and directories get the space that those leave, and guesses come last.
func (s *scriptSearch) run(ctx context.Context) error {
	scanned, stated := 0, len(s.task.Files)
	for {
		for ; scanned < len(s.task.Files); scanned++ {
			s.scan(s.task.Files[scanned])
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case len(s.refs.names) > 0:
			if err := s.tryFile(shift(&s.refs.names)); err != nil {
				return err
			}
		case len(s.refs.globs) > 0:
			s.tryGlob(shift(&s.refs.globs), false)
		case len(s.refs.guesses) > 0:
			s.tryGlob(shift(&s.refs.guesses), true)
		default:
			return s.screenSecrets(stated)
		}
	}
}

func shift(queue *[]string) string {
	first := (*queue)[0]
	*queue = (*queue)[1:]
	return first
}

// scan adds the references of a file that is sent.
func (s *scriptSearch) scan(f sheaf.JobFile) {
	if database, err := filepath.EvalSymlinks(filepath.Join(s.dir.Path, f.Path)); err == nil { // the file may come from elsewhere
		for _, suffix := range sheaf.JournalSuffixes {
			if suffix != "-shm" && IsRegular(database+suffix) { // SQLite rebuilds that one
				s.refs.names = append(s.refs.names, f.Path+suffix)
				s.journals[f.Path+suffix] = database + suffix
			}
		}
	}
	switch {
	case bytes.HasPrefix(f.Data, []byte("#!")), IsScript(s.linked.find(s.dir.Path, f.Path)):
		text := string(f.Data)
		s.code = append(s.code, text)
		s.linked.add(s.dir.Path, f.Path, text)
		s.refs.addScript(path.Dir(f.Path), text, scriptscan.IsShell(f.Path, text))
	case mayNameFiles(f.Path, f.Data) && s.dir.enclosingSecretFile(f.Path) == "":
		s.refs.addText(path.Dir(f.Path), string(f.Data))
	}
}

// tryFile adds the file that a word names, if there is one.
func (s *scriptSearch) tryFile(name string) error {
	top, _, _ := strings.Cut(name, "/")
	isSkipped := slices.Contains(s.skip, top) || slices.Contains(s.skip, name) ||
		slices.ContainsFunc(s.mounts, func(dir string) bool {
			return sheaf.PathWithin("/"+name, "/"+dir) || sheaf.PathWithin("/"+dir, "/"+name)
		})
	if isSkipped || !filepath.IsLocal(name) || Index(s.task.Files, name) >= 0 {
		return nil
	}
	hostPath := cmp.Or(s.journals[name], s.linked.find(s.dir.Path, name))
	switch info, err := os.Stat(hostPath); {
	case err != nil || !info.Mode().IsRegular():
	case info.Size() > jobspec.MaxFileBytes || InVirtualEnv(hostPath):
		s.skip = append(s.skip, name)
	default:
		files, err := Read(hostPath, name)
		if err != nil {
			return fileError(name, err)
		}
		s.task.Files = append(s.task.Files, files[0])
	}
	return nil
}

// tryGlob adds the matches of a glob. If a script names more than fits, no part of that is sent later.
func (s *scriptSearch) tryGlob(glob string, guess bool) {
	if s.tried[triedGlob{glob, guess}] {
		return
	}
	s.tried[triedGlob{glob, guess}] = true
	skipped := func(name string) bool {
		return Enclosing(s.skip, name) != "" || s.refs.creates(name, guess) || s.dir.withholds(name, glob, guess)
	}
	if !filepath.IsLocal(glob) || glob == "." || skipped(glob) {
		return
	}
	if !attachGlob(s.task, s.dir.Path, glob, skipped) && !guess {
		s.skip = append(s.skip, glob)
	}
}
