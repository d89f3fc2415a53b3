package copies

import (
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// setDirModes gives directories the permissions that a task has given them.
func (r *receiver) setDirModes(d *download, dirs []sheaf.WorkspaceMode) (err error) {
	for _, dir := range dirs {
		if name := r.localDir(d, dir.Path); name != "" {
			err = errors.Join(err, r.files.Dirs.SetMode(name, fs.FileMode(dir.Mode).Perm()))
		}
	}
	return err
}

// setDirTimes gives directories the times that they had after a task.
func (r *receiver) setDirTimes(d *download) {
	for _, dir := range d.changes.DirTimes {
		if name := r.localDir(d, dir.Path); name != "" {
			r.files.Dirs.SetTime(name, time.Unix(0, dir.Modified))
		}
	}
}

// localDir returns the name that a directory of a task has on this machine, or "" if the task must not change it.
func (r *receiver) localDir(d *download, remote []byte) string {
	p, err := r.layout.returnedPath(string(remote))
	if err != nil {
		return ""
	}
	name, isOut := r.layout.cutOut(p)
	if !isOut || !r.work.Command.UsesOut() {
		return r.files.LocalDir(p)
	}
	root, err := filepath.EvalSymlinks(r.work.Request.Output.Dir)
	name = filepath.Join(root, filepath.FromSlash(path.Join(d.outDir, name)))
	if resolved, _ := filepath.EvalSymlinks(name); err != nil || resolved != name { // a link may lead anywhere
		return ""
	}
	return name
}
