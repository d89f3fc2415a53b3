package flagjob

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
)

// systemPath is the PATH that the exec driver gives a task without one.
var systemPath = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}

// jobTasks returns the task of a job and that of its reduce.
func jobTasks(j *sheaf.Job) []*sheaf.Task {
	if j.Reduce != nil {
		return []*sheaf.Task{&j.Task, &j.Reduce.Task}
	}
	return []*sheaf.Task{&j.Task}
}

// InheritPath gives the exec tasks of a local run the caller's PATH, so that they and their scripts find the programs that
// the shell finds. The system's directories follow.
func InheritPath(j *sheaf.Job) {
	var dirs []string
	for _, dir := range append(filepath.SplitList(os.Getenv("PATH")), systemPath...) {
		// Tasks have another working directory.
		if dir, err := hostpath.Abs(dir); err == nil && utf8.ValidString(dir) && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	for _, t := range jobTasks(j) {
		_, set := t.Env["PATH"]
		if t.Driver != "exec" || set || slices.ContainsFunc(t.Secrets, func(s sheaf.TaskSecret) bool { return s.Env == "PATH" }) {
			continue
		}
		if t.Env == nil {
			t.Env = map[string]string{}
		}
		t.Env["PATH"] = sheaf.EscapeTemplate(strings.Join(dirs, ":"))
	}
}

// WarnShadowedProgram warns if the caller's shell finds the command in a directory that tasks on a cluster do not search.
func (b *Builder) WarnShadowedProgram(t *sheaf.Task) {
	name, _ := t.Config["command"].(string)
	if _, set := t.Env["PATH"]; set || t.Driver != "exec" || strings.Contains(name, "/") || runtime.GOOS != "linux" {
		return
	}
	found, err := exec.LookPath(name)
	if err != nil {
		return
	}
	info, err := os.Stat(found)
	if err != nil {
		return
	}
	for _, dir := range systemPath {
		other, err := os.Stat(filepath.Join(dir, name))
		if err != nil || !os.SameFile(info, other) {
			continue
		}
		if dir == filepath.Dir(found) || !inVirtualEnv(found) { // through a link in an environment, it finds other packages
			return
		}
	}
	b.UI.Warnf("%s is %s in your shell, but tasks search only the system's directories\n"+
		`add -env PATH="$PATH" if the nodes have it there, too`, name, found)
}

// inVirtualEnv reports whether a program belongs to an environment of Python, conda or npm, and finds that by its own path.
func inVirtualEnv(program string) bool {
	info, err := os.Lstat(program)
	if err != nil {
		return false
	}
	if info.Mode()&os.ModeSymlink == 0 && isScript(program) {
		return false // a script names its interpreter, so a copy works
	}
	root := filepath.Dir(filepath.Dir(program))
	return filepath.Base(root) == "node_modules" || project.IsEnvironment(root)
}
