package flagjob

import (
	"bytes"
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/resultdir"
	"github.com/sheaf-run/agent/command/userfile"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// fileFlags are the flags for the working directory of a job's task.
type fileFlags struct {
	paths   []string
	collect bool
}

func (f *fileFlags) bind(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.paths, "file", nil,
		"send a file or folder with the job: the task finds `PATH` in its working directory; 128 MiB in all")
	flags.BoolVar(&f.collect, "collect", false, "keep the files that tasks leave in their working directory, as the output files")
}

// CollectedOutput is the name of the output that -collect adds.
const CollectedOutput = "files"

// addFiles adds the files that are sent with a job, and the output of -collect. If the command comes from the command line, a relative
// program is a file of the current directory.
func (b *Builder) addFiles(j *sheaf.Job) error {
	f := b.files
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	var attached sheaf.Task
	for _, p := range f.paths {
		if p == "" {
			return exit.Usagef("-file is empty: name a file or folder, or . for this one")
		}
		if err := attachPath(&attached, dir, userfile.ExpandHome(p), b.ResultDir); err != nil {
			return exit.Usagef("-file %s: %s", p, output.WithHint(err))
		}
	}
	for _, file := range attached.Files { // these replace files of the jobspec
		file = b.dated(&j.Task, file)
		if index := slices.IndexFunc(j.Task.Files, func(other sheaf.JobFile) bool { return other.Path == file.Path }); index >= 0 {
			file.Template = j.Task.Files[index].Template
			j.Task.Files[index] = file
			continue
		}
		j.Task.Files = append(j.Task.Files, file)
	}
	if b.FromFlags() {
		if err := checkCommandNotReplaced(&j.Task, dir); err != nil {
			return err
		}
		if err := b.attachNamedFiles(j, dir); err != nil {
			return err
		}
	}
	if path := findRelativePath(j); path != "" {
		b.fileHints = append(b.fileHints, fmt.Sprintf("the rows name %q here, but tasks run in an empty directory; "+
			"list absolute paths, or use `agent run`, which runs them in this one", path))
	}
	if name := missingProgram(j); b.Local && name != "" {
		return exit.Usagef("command %q does not exist: there is neither such a file beside the job nor a program in PATH", name)
	}
	if f.collect && !slices.ContainsFunc(j.Outputs, func(o sheaf.Output) bool { return o.Path == sheaf.WorkingDir }) {
		j.Outputs = append(j.Outputs, sheaf.Output{
			Name: CollectedOutput, Path: sheaf.WorkingDir, Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError,
		})
	}
	if err := jobspec.CheckLocal(j, nil); err != nil {
		return FormatDiagnostics(err)
	}
	return nil
}

// dated returns a file as a task gets it. Only those of `agent run FILE` and of shell see its time: released agents reject that.
func (b *Builder) dated(t *sheaf.Task, f sheaf.JobFile) sheaf.JobFile {
	if !t.IsShell() && (b.dir == nil || !b.dir.local) {
		f.Modified = time.Time{}
	}
	return f
}

// attachPath adds a file, or all files of a directory. A path under dir stays relative to it; of others the task sees only the last
// element. An earlier result in resultDir is skipped.
func attachPath(t *sheaf.Task, dir, p, resultDir string) error {
	p = hostpath.Resolve(p)
	if !filepath.IsAbs(p) {
		p = hostpath.Join(dir, p)
	}
	taskPath, err := filepath.Rel(dir, p)
	if err != nil || !filepath.IsLocal(taskPath) {
		taskPath = filepath.Base(p)
	}
	files, err := readFiles(p, filepath.ToSlash(taskPath), resultdir.FilesUnder(p, resultDir)...)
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
	index := slices.IndexFunc(t.Files, func(other sheaf.JobFile) bool { return other.Path == f.Path })
	switch {
	case index < 0:
		t.Files = append(t.Files, f)
	case !bytes.Equal(t.Files[index].Data, f.Data):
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
		if data, err := readLimited(hostpath.Join(dir, name)); err == nil && !bytes.Equal(data, f.Data) {
			return exit.Usagef("command %q: -file sends another file as %s\nrename one of them", name, f.Path)
		}
	}
	return nil
}

// attachNamedFiles adds the files in dir that a job names: those of its file blocks, and relative programs of exec. It records other files
// there that the arguments name.
func (b *Builder) attachNamedFiles(j *sheaf.Job, dir string) error {
	for _, t := range jobTasks(j) {
		for i, f := range t.Files {
			if f.Data != nil || f.Source != "" {
				continue
			}
			files, err := readFiles(filepath.Join(dir, filepath.FromSlash(f.Path)), f.Path)
			if err != nil {
				return exit.Usagef("file %q of the job: %s", f.Path, output.WithHint(err))
			}
			if len(files) != 1 || files[0].Path != f.Path {
				return exit.Usagef("file %q of the job is a folder: name its files, or add -file %s", f.Path, f.Path)
			}
			files[0].Executable, files[0].Template = files[0].Executable || f.Executable, f.Template
			t.Files[i] = b.dated(t, files[0])
			t.Files[i].Modified = cmp.Or(f.Modified, t.Files[i].Modified)
		}
		if t.Driver == "exec" {
			if err := b.attachProgram(t, dir); err != nil {
				return err
			}
		}
		b.unsentFiles = append(b.unsentFiles, findUnsentFiles(t, dir)...)
	}
	return nil
}

// attachProgram adds the program of an exec task if it is a file in dir. A bare name means a program in PATH first, as in a
// shell.
func (b *Builder) attachProgram(t *sheaf.Task, dir string) error {
	command, _ := t.Config["command"].(string)
	name, err := literal(command)
	if err != nil || name == "" || strings.HasPrefix(name, "/") || filepath.IsAbs(name) {
		return nil //nolint:nilerr // it differs between partitions
	}
	hostPath := hostpath.Join(dir, filepath.FromSlash(name))
	info, err := os.Stat(hostPath)
	if err != nil || !info.Mode().IsRegular() || hostPath == "/"+name { // nodes resolve it to the same path
		return nil //nolint:nilerr // the nodes may have it
	}
	taskPath := path.Clean(name)
	bare := !strings.Contains(name, "/")
	if bare {
		if _, err := exec.LookPath(name); err == nil {
			return nil
		}
		if !isExecutable(hostPath, info) { // the nodes may have a program of this name
			b.fileHints = append(b.fileHints,
				fmt.Sprintf("the file %s here did not travel with the job, because it is not executable; run: chmod +x %s",
					name, output.ShellQuote(name)))
			return nil
		}
	}
	if slices.ContainsFunc(t.Files, func(f sheaf.JobFile) bool { return f.Path == taskPath }) {
		return nil
	}
	if !isExecutable(hostPath, info) {
		return exit.Usagef("command %q is not executable\nrun: chmod +x %s", name, output.ShellQuote(name))
	}
	if inVirtualEnv(hostPath) {
		t.Config["command"] = sheaf.EscapeTemplate(filepath.ToSlash(hostPath))
		b.fileHints = append(b.fileHints, hostPath+" belongs to an environment, which does not travel with the job: "+
			"each node runs its own file at this path")
		return nil
	}
	if info.Size() > jobspec.MaxFileBytes && !b.flags.upload {
		t.Config["command"] = sheaf.EscapeTemplate(filepath.ToSlash(hostPath))
		b.fileHints = append(b.fileHints, hostPath+" is too large to travel with the job: each node runs its own file at this path; "+
			"-upload sends it")
		return nil
	}
	if !filepath.IsLocal(filepath.FromSlash(taskPath)) || hostPath != filepath.Join(dir, taskPath) { // outside of dir
		taskPath = path.Base(taskPath)
		t.Config["command"] = sheaf.EscapeTemplate("./" + taskPath)
	}
	files, err := readFiles(hostPath, taskPath)
	if err != nil {
		return exit.Usagef("command %q: %s", name, output.WithHint(err))
	}
	if first, _, _ := strings.Cut(string(files[0].Data), "\n"); strings.HasPrefix(first, "#!") && strings.HasSuffix(first, "\r") {
		return exit.Usagef("command %q has Windows line endings, with which its interpreter is not found\nrun: sed -i 's/\\r$//' %s",
			name, output.ShellQuote(name))
	}
	if err := addTaskFile(t, b.dated(t, files[0])); err != nil {
		return exit.Usagef("command %q: %v", name, err)
	}
	t.Files[slices.IndexFunc(t.Files, func(f sheaf.JobFile) bool { return f.Path == taskPath })].Executable = true
	return nil
}

// isScript reports whether a file that cannot be executed is a script, and not a jobspec. It knows fewer languages than
// scriptscan, because a job is sent even the secrets and ignored files that such a script names.
func isScript(name string) bool {
	magic, err := userfile.ReadFile(name, 2)
	return string(magic) == "#!" ||
		err == nil && slices.Contains([]string{".sh", ".bash", ".py", ".pl", ".rb", ".R", ".js"}, filepath.Ext(name))
}

// missingProgram returns the program of an exec task if this machine does not have it. Inputs may provide programs, too.
func missingProgram(j *sheaf.Job) string {
	command, _ := j.Task.Config["command"].(string)
	name, err := literal(command)
	if err != nil || name == "" || j.Task.Driver != "exec" || len(j.Inputs) > 0 || j.Task.Env["PATH"] != "" ||
		slices.ContainsFunc(j.Task.Files, func(f sheaf.JobFile) bool { return f.Path == path.Clean(name) }) {
		return ""
	}
	dirs := []string{"/"}
	if !strings.Contains(name, "/") {
		dirs = append(filepath.SplitList(os.Getenv("PATH")), systemPath...)
	}
	if slices.ContainsFunc(dirs, func(dir string) bool { _, err := os.Stat(filepath.Join(dir, name)); return err == nil }) {
		return ""
	}
	return name
}

// isExecutable reports whether a file can be run. On Windows, which has no such mode, its content decides.
func isExecutable(hostPath string, info fs.FileInfo) bool {
	if runtime.GOOS != "windows" {
		return info.Mode()&0o111 != 0
	}
	magic, _ := userfile.ReadFile(hostPath, 4) // an unreadable file cannot be run
	return scriptscan.IsExecutable(magic)
}

// findUnsentFiles returns the files in dir that the arguments of a task name, but that are not sent with it. A word in a shell command
// counts, too.
func findUnsentFiles(t *sheaf.Task, dir string) []string {
	args, _ := t.Config["args"].([]any)
	var found []string
	for _, a := range args {
		arg, _ := a.(string)
		if arg, err := literal(arg); err == nil {
			for _, word := range append(strings.Fields(arg), arg) {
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

// HintUnsentFiles names the local files that a failed task may have needed.
func (b *Builder) HintUnsentFiles() {
	for _, hint := range b.fileHints {
		b.UI.Notef("%s", hint)
	}
	if len(b.unsentFiles) > 0 {
		flags := ""
		for _, name := range b.unsentFiles {
			flags += " -file " + output.ShellQuote(name)
		}
		b.UI.Notef("the job names files on this machine that do not travel with it; to send them along, add%s", flags)
	}
}

// literal returns the value of a template without references, and an error for any other.
func literal(template string) (string, error) {
	return sheaf.Expand(template, func(string) (string, bool) { return "", false })
}
