package run

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// setsUmask reports whether tasks have the caller's umask. An image may have no shell that could set it.
func (t *uploads) setsUmask() bool {
	return callerUmask == usualUmask || t.setupFlags.image.driver == ""
}

// applyUmask returns a command that sets the caller's umask, if that is necessary and possible, before it becomes argv.
func (t *uploads) applyUmask(argv []string) []string {
	if callerUmask == usualUmask || !t.setsUmask() {
		return argv
	}
	t.tree.Umask = fs.FileMode(callerUmask)
	return slices.Concat(t.shellCommand(fmt.Sprintf(`umask %03o && exec "$@"`, callerUmask)), argv)
}

// oddVariable matches a value of -env whose name is not one of a shell.
var oddVariable = regexp.MustCompile(`^(\d|\w*[^\w=])`)

// shellCommand returns the words that precede the arguments of a script, which becomes the task's command.
func (r *Runner) shellCommand(script string) []string {
	if len(r.command.Functions()) > 0 || r.inheritsVariables() || slices.ContainsFunc(r.taskFlags.envText, oddVariable.MatchString) {
		return []string{"bash", "-c", script, "bash"} // other shells drop functions and such variables
	}
	return []string{"/bin/sh", "-c", script, "sh"} // -env PATH may not lead to it
}

// setDirModes gives directories the permissions that a task has given them.
func (t *uploads) setDirModes(d *download, dirs []sheaf.WorkspaceMode) (err error) {
	for _, dir := range dirs {
		if name := t.localDir(d, dir.Path); name != "" {
			err = errors.Join(err, t.receiver.SetDirMode(name, fs.FileMode(dir.Mode).Perm()))
		}
	}
	return err
}

// setDirTimes gives directories the times that they had after a task.
func (t *uploads) setDirTimes(d *download) {
	for _, dir := range d.changes.DirTimes {
		if name := t.localDir(d, dir.Path); name != "" {
			t.receiver.SetDirTime(name, time.Unix(0, dir.Modified))
		}
	}
}

// localDir returns the name that a directory of a task has on this machine, or "" if the task must not change it.
func (t *uploads) localDir(d *download, remote []byte) string {
	p, err := t.returnedPath(string(remote))
	if err != nil {
		return ""
	}
	name, isOut := t.cutOut(p)
	if !isOut || !t.command.UsesOut() {
		return t.receiver.LocalDir(p)
	}
	root, err := filepath.EvalSymlinks(t.outputFlags.dir)
	name = filepath.Join(root, filepath.FromSlash(path.Join(d.outDir, name)))
	if resolved, _ := filepath.EvalSymlinks(name); err != nil || resolved != name { // a link may lead anywhere
		return ""
	}
	return name
}
