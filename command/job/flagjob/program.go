package flagjob

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
)

// checkCommandNotReplaced returns an error if a file from elsewhere would run in place of the command in dir.
func checkCommandNotReplaced(t *sheaf.Task, dir string) error {
	name, _ := t.Config["command"].(string)
	for _, f := range t.Files {
		if !strings.Contains(name, "/") || f.Path != path.Clean(name) {
			continue
		}
		if data, err := jobfiles.ReadLimited(hostpath.Join(dir, name)); err == nil && !bytes.Equal(data, f.Data) {
			return exit.Usagef("command %q: -file sends another file as %s\nrename one of them", name, f.Path)
		}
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
		if !jobfiles.IsExecutable(hostPath, info) { // the nodes may have a program of this name
			b.fileHints = append(b.fileHints,
				fmt.Sprintf("the file %s here did not travel with the job, because it is not executable; run: chmod +x %s",
					name, phrase.ShellQuote(name)))
			return nil
		}
	}
	if jobfiles.Index(t.Files, taskPath) >= 0 {
		return nil
	}
	if !jobfiles.IsExecutable(hostPath, info) {
		return exit.Usagef("command %q is not executable\nrun: chmod +x %s", name, phrase.ShellQuote(name))
	}
	if jobfiles.InVirtualEnv(hostPath) {
		t.Config["command"] = sheaf.EscapeTemplate(filepath.ToSlash(hostPath))
		b.fileHints = append(b.fileHints, hostPath+" belongs to an environment, which does not travel with the job: "+
			"each node runs its own file at this path")
		return nil
	}
	if info.Size() > jobspec.MaxFileBytes && !b.Upload {
		t.Config["command"] = sheaf.EscapeTemplate(filepath.ToSlash(hostPath))
		b.fileHints = append(b.fileHints, hostPath+" is too large to travel with the job: each node runs its own file at this path; "+
			"-upload sends it")
		return nil
	}
	if !filepath.IsLocal(filepath.FromSlash(taskPath)) || hostPath != filepath.Join(dir, taskPath) { // outside of dir
		taskPath = path.Base(taskPath)
		t.Config["command"] = sheaf.EscapeTemplate("./" + taskPath)
	}
	files, err := jobfiles.Read(hostPath, taskPath)
	if err != nil {
		return exit.Usagef("command %q: %s", name, phrase.WithHint(err))
	}
	if first, _, _ := strings.Cut(string(files[0].Data), "\n"); strings.HasPrefix(first, "#!") && strings.HasSuffix(first, "\r") {
		return exit.Usagef("command %q has Windows line endings, with which its interpreter is not found\nrun: sed -i 's/\\r$//' %s",
			name, phrase.ShellQuote(name))
	}
	if err := addTaskFile(t, b.dated(t, files[0])); err != nil {
		return exit.Usagef("command %q: %v", name, err)
	}
	t.Files[jobfiles.Index(t.Files, taskPath)].Executable = true
	return nil
}

// missingProgram returns the program of an exec task if this machine does not have it. Inputs may provide programs, too.
func missingProgram(j *sheaf.Job) string {
	command, _ := j.Task.Config["command"].(string)
	name, err := literal(command)
	if err != nil || name == "" || j.Task.Driver != "exec" {
		return ""
	}
	mayComeWithJob := len(j.Inputs) > 0 || jobfiles.Index(j.Task.Files, path.Clean(name)) >= 0
	if mayComeWithJob || j.Task.Env["PATH"] != "" {
		return ""
	}
	dirs := []string{"/"}
	if !strings.Contains(name, "/") {
		dirs = append(filepath.SplitList(os.Getenv("PATH")), systemPath...)
	}
	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return ""
		}
	}
	return name
}
