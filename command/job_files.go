package command

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// fileFlags are the flags for the working directory of a job's task.
type fileFlags struct {
	paths   []string
	collect bool

	resultDir string // of -o
}

func (f *fileFlags) bind(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.paths, "file", nil,
		"send a file or folder along: the task finds `PATH` in its working directory; 512 KiB in all")
	flags.BoolVar(&f.collect, "collect", false, "keep the files that tasks leave in their working directory, as the output files")
}

// collected is the name of the output that -collect adds.
const collected = "files"

// change adds to a job the files that travel with it, and the output of -collect. oneLiner means that the job's command
// comes from the command line, so that a relative one is a file of the current directory. local means that it runs on
// this machine, where a missing program can be told at once.
func (f *fileFlags) change(e *env, j *sheaf.Job, oneLiner, local bool) error {
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	var sent sheaf.Task
	for _, p := range f.paths {
		if p == "" {
			return usage("-file is empty: name a file or folder, or . for this one")
		}
		if err := sendPath(&sent, dir, inHome(p), f.resultDir); err != nil {
			return usage("-file %s: %s", p, withHint(err))
		}
	}
	for _, file := range sent.Files { // they replace those of the jobspec
		if at := slices.IndexFunc(j.Task.Files, func(x sheaf.JobFile) bool { return x.Path == file.Path }); at >= 0 {
			file.Template = j.Task.Files[at].Template
			j.Task.Files[at] = file
			continue
		}
		j.Task.Files = append(j.Task.Files, file)
	}
	if oneLiner {
		if err := checkCommandNotReplaced(&j.Task, dir); err != nil {
			return err
		}
		if err := e.sendBeside(j, dir); err != nil {
			return err
		}
	}
	if name := missingProgram(j); local && name != "" {
		return usage("command %q does not exist: there is neither such a file beside the job nor a program in PATH", name)
	}
	if f.collect && !slices.ContainsFunc(j.Outputs, func(o sheaf.Output) bool { return o.Path == sheaf.WorkingDir }) {
		j.Outputs = append(j.Outputs, sheaf.Output{
			Name: collected, Path: sheaf.WorkingDir, Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError,
		})
	}
	if err := jobspec.Check(j, nil); err != nil {
		return mistakes(err)
	}
	return nil
}

// sendPath adds a file, or all files of a folder. One in dir keeps its relative path; of others the task sees only the
// last part. If the folder contains resultDir, the earlier result there stays behind.
func sendPath(t *sheaf.Task, dir, p, resultDir string) error {
	if !filepath.IsAbs(p) {
		p = filepath.Join(dir, p)
	}
	as, err := filepath.Rel(dir, p)
	if err != nil || !filepath.IsLocal(as) {
		as = filepath.Base(p)
	}
	files, err := readFiles(p, filepath.ToSlash(as), resultFilesBelow(p, resultDir)...)
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := addTaskFile(t, f); err != nil {
			return err
		}
	}
	return nil
}

// addTaskFile adds a file to a task, unless it has that file already. Another file with the same path is an error.
func addTaskFile(t *sheaf.Task, f sheaf.JobFile) error {
	at := slices.IndexFunc(t.Files, func(x sheaf.JobFile) bool { return x.Path == f.Path })
	switch {
	case at < 0:
		t.Files = append(t.Files, f)
	case !bytes.Equal(t.Files[at].Data, f.Data):
		return fmt.Errorf("another file already travels as %s\nrename one of them, or send the folder around it", f.Path)
	}
	return nil
}

// checkCommandNotReplaced returns an error if a file from elsewhere would run in place of the command in dir.
func checkCommandNotReplaced(t *sheaf.Task, dir string) error {
	name, _ := t.Config["command"].(string)
	for _, f := range t.Files {
		if !strings.Contains(name, "/") || f.Path != path.Clean(name) {
			continue
		}
		if data, err := readWhole(filepath.Join(dir, name)); err == nil && !bytes.Equal(data, f.Data) {
			return usage("command %q: -file sends another file as %s\nrename one of them", name, f.Path)
		}
	}
	return nil
}

// sendBeside adds the files in dir that a job names: those of its file blocks, and relative commands of exec. It
// remembers other files there that the arguments name.
func (e *env) sendBeside(j *sheaf.Job, dir string) error {
	for _, t := range jobTasks(j) {
		for i, f := range t.Files {
			if f.Data != nil {
				continue
			}
			got, err := readFiles(filepath.Join(dir, filepath.FromSlash(f.Path)), f.Path)
			if err != nil {
				return usage("file %q of the job: %s", f.Path, withHint(err))
			}
			if len(got) != 1 || got[0].Path != f.Path {
				return usage("file %q of the job is a folder: name its files, or add -file %s", f.Path, f.Path)
			}
			got[0].Executable, got[0].Template = got[0].Executable || f.Executable, f.Template
			t.Files[i] = got[0]
		}
		if t.Driver == "exec" {
			if err := e.sendCommand(t, dir); err != nil {
				return err
			}
		}
		e.lying = append(e.lying, namedFiles(t, dir)...)
	}
	return nil
}

// sendCommand adds the program of an exec task if it is a file in dir. A bare name means a program in PATH first, as in a
// shell.
func (e *env) sendCommand(t *sheaf.Task, dir string) error {
	command, _ := t.Config["command"].(string)
	name, err := sheaf.Expand(command, func(string) (string, bool) { return "", false })
	if err != nil || name == "" || strings.HasPrefix(name, "/") || filepath.IsAbs(name) {
		return nil //nolint:nilerr // it differs between partitions
	}
	host := filepath.Join(dir, filepath.FromSlash(name))
	info, err := os.Stat(host)
	if err != nil || !info.Mode().IsRegular() || host == "/"+name { // also on the nodes it would be looked up there
		return nil //nolint:nilerr // the nodes may have it
	}
	as := path.Clean(name)
	bare := !strings.Contains(name, "/")
	if bare {
		if _, err := exec.LookPath(name); err == nil {
			return nil
		}
		if !isExecutable(host, info) { // the nodes may have a program of this name
			e.advice = append(e.advice,
				fmt.Sprintf("the file %s here did not travel with the job, because it is not executable; run: chmod +x %s",
					name, shellWord(name)))
			return nil
		}
	}
	if slices.ContainsFunc(t.Files, func(f sheaf.JobFile) bool { return f.Path == as }) {
		return nil
	}
	if !isExecutable(host, info) {
		return usage("command %q is not executable\nrun: chmod +x %s", name, shellWord(name))
	}
	if inVirtualEnv(host) {
		t.Config["command"] = sheaf.EscapeTemplate(filepath.ToSlash(host))
		e.advice = append(e.advice, host+" belongs to an environment, which does not travel with the job: "+
			"each node runs its own file at this path")
		return nil
	}
	if info.Size() > jobspec.MaxFileBytes {
		t.Config["command"] = sheaf.EscapeTemplate(filepath.ToSlash(host))
		e.advice = append(e.advice, host+" is too large to travel with the job: each node runs its own file at this path")
		return nil
	}
	if !filepath.IsLocal(filepath.FromSlash(as)) { // above dir
		as = path.Base(as)
		t.Config["command"] = sheaf.EscapeTemplate("./" + as)
	}
	files, err := readFiles(host, as)
	if err != nil {
		return usage("command %q: %s", name, withHint(err))
	}
	if first, _, _ := strings.Cut(string(files[0].Data), "\n"); strings.HasPrefix(first, "#!") && strings.HasSuffix(first, "\r") {
		return usage("command %q has Windows line endings, with which its interpreter is not found\nrun: sed -i 's/\\r$//' %s",
			name, shellWord(name))
	}
	if err := addTaskFile(t, files[0]); err != nil {
		return usage("command %q: %v", name, err)
	}
	t.Files[slices.IndexFunc(t.Files, func(f sheaf.JobFile) bool { return f.Path == as })].Executable = true
	return nil
}

// isScript reports whether a file that cannot be executed is a script, and not a jobspec.
func isScript(name string) bool {
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	begin := make([]byte, 2)
	n, _ := f.Read(begin)
	return string(begin[:n]) == "#!" || slices.Contains([]string{".sh", ".bash", ".py", ".pl", ".rb", ".R", ".js"}, filepath.Ext(name))
}

// withHint returns the text of an error with its remedy.
func withHint(err error) string {
	var e *sheaf.Error
	if errors.As(err, &e) && e.Hint != "" {
		return err.Error() + "\n" + e.Hint
	}
	return err.Error()
}

// missingProgram returns the command of an exec task if this machine does not have it. Inputs may bring programs, too.
func missingProgram(j *sheaf.Job) string {
	command, _ := j.Task.Config["command"].(string)
	name, err := sheaf.Expand(command, func(string) (string, bool) { return "", false })
	if err != nil || name == "" || j.Task.Driver != "exec" || len(j.Inputs) > 0 || j.Task.Env["PATH"] != "" ||
		slices.ContainsFunc(j.Task.Files, func(f sheaf.JobFile) bool { return f.Path == path.Clean(name) }) {
		return ""
	}
	places := []string{"/"}
	if !strings.Contains(name, "/") {
		places = append(filepath.SplitList(os.Getenv("PATH")), systemPath...)
	}
	if slices.ContainsFunc(places, func(dir string) bool { _, err := os.Stat(filepath.Join(dir, name)); return err == nil }) {
		return ""
	}
	return name
}

// isExecutable reports whether a file can be run. On Windows, which has no such mode, its content decides.
func isExecutable(host string, info fs.FileInfo) bool {
	if runtime.GOOS != "windows" {
		return info.Mode()&0o111 != 0
	}
	f, err := os.Open(host)
	if err != nil {
		return false
	}
	defer f.Close()
	begin := make([]byte, 4)
	n, _ := f.Read(begin)
	return strings.HasPrefix(string(begin[:n]), "#!") || string(begin[:n]) == "\x7fELF"
}

// namedFiles returns the files in dir that the arguments of a task name, and that do not travel with it. A word in a
// shell command counts, too.
func namedFiles(t *sheaf.Task, dir string) []string {
	args, _ := t.Config["args"].([]any)
	var found []string
	for _, a := range args {
		text, _ := a.(string)
		if text, err := sheaf.Expand(text, func(string) (string, bool) { return "", false }); err == nil {
			for _, word := range append(strings.Fields(text), text) {
				name := path.Clean(filepath.ToSlash(strings.Trim(word, `'";`)))
				if len(name) > 255 || !filepath.IsLocal(name) || slices.Contains(found, name) ||
					slices.ContainsFunc(t.Files, func(f sheaf.JobFile) bool { return f.Path == name }) {
					continue
				}
				if info, err := os.Stat(filepath.Join(dir, name)); err == nil && info.Mode().IsRegular() {
					found = append(found, name)
				}
			}
		}
		if len(found) >= 3 {
			break
		}
	}
	return found
}

// adviseFiles names the files on this machine that a failed task may have missed.
func (e *env) adviseFiles() {
	for _, text := range e.advice {
		e.hint("%s", text)
	}
	if len(e.lying) > 0 {
		flags := ""
		for _, name := range e.lying {
			flags += " -file " + shellWord(name)
		}
		e.hint("the job names files on this machine that do not travel with it; to send them along, add%s", flags)
	}
}

// shellWord quotes a word for a shell if needed.
func shellWord(s string) string {
	if strings.IndexFunc(s, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_./+=:,@%", r))
	}) < 0 {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
