package returned

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Dirs gives directories the permissions and times that tasks have left.
type Dirs struct {
	locked map[string]fs.FileMode // the permissions that Finish takes from the owner, by name
	times  map[string]time.Time   // the latest that was set
}

// LocalDir returns the name of a directory on this machine, or "" if tasks must not change it.
func (r *Receiver) LocalDir(p string) string {
	e, _ := r.tree.Entry(p)
	if !e.Mode.IsDir() && !r.tree.AcceptsFilesIn(p) {
		if allowed, _ := r.checkParents(p, nil); !allowed || r.behind[p] {
			return ""
		}
	}
	if e.Followed {
		name, _ := filepath.EvalSymlinks(r.tree.Local(p)) // "" if it is gone
		return name
	}
	return r.tree.Local(p)
}

// SetMode sets the permissions of a directory. The owner keeps access until Finish, because other tasks may return files there.
func (d *Dirs) SetMode(name string, mode fs.FileMode) error {
	info, err := os.Lstat(name)
	if err != nil || !info.IsDir() {
		return nil //nolint:nilerr // the directory exists only for the task
	}
	if locked := 0o700 &^ mode; locked != 0 {
		d.locked[name] = locked
	}
	mode |= info.Mode()&^fs.ModePerm | 0o700
	if mode == info.Mode() {
		return nil
	}
	return os.Chmod(name, mode)
}

// SetTime sets the time of a directory to the latest one that a task has left.
func (d *Dirs) SetTime(name string, modified time.Time) {
	if info, err := os.Lstat(name); err != nil || !info.IsDir() {
		return
	}
	if other, ok := d.times[name]; ok && other.After(modified) {
		modified = other
	}
	d.times[name] = modified
	_ = os.Chtimes(name, time.Time{}, modified) // only its owner can, for a local task too
}

// Finish takes those permissions from the owner of directories that tasks have taken.
func (d *Dirs) Finish() (err error) {
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(d.locked))) {
		if info, statErr := os.Lstat(name); statErr == nil && info.IsDir() {
			err = errors.Join(err, os.Chmod(name, info.Mode()&^d.locked[name]))
		}
	}
	return err
}
