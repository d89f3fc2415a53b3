package flagjob

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
)

// systemPath is the PATH that the exec driver gives a task without one.
var systemPath = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}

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
	for _, t := range j.Tasks() {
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
		if dir == filepath.Dir(found) || !jobfiles.InVirtualEnv(found) { // through a link in an environment, it finds other packages
			return
		}
	}
	b.UI.Warnf("%s is %s in your shell, but tasks search only the system's directories\n"+
		`add -env PATH="$PATH" if the nodes have it there, too`, name, found)
}
