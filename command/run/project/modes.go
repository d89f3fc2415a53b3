package project

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"
)

// maxComparedFiles bounds the files that are read to find the original of a copy with another name.
const maxComparedFiles = 4

// LocalDir returns the name of a directory on this machine, or "" if tasks must not change it.
func (r *Receiver) LocalDir(p string) string {
	t := r.tree
	if !t.outside[p] && !t.entries[p].mode.IsDir() {
		if allowed, _ := r.checkParents(p, nil); !allowed || r.toolDirs[p] {
			return ""
		}
	}
	if t.entries[p].followed {
		name, _ := filepath.EvalSymlinks(t.local(p)) // "" if it is gone
		return name
	}
	return t.local(p)
}

// SetDirMode sets the permissions of a directory. The owner keeps access until Finish, because other tasks may return files there.
func (r *Receiver) SetDirMode(name string, mode fs.FileMode) error {
	info, err := os.Lstat(name)
	if err != nil || !info.IsDir() {
		return nil //nolint:nilerr // the directory exists only for the task
	}
	if locked := 0o700 &^ mode; locked != 0 {
		r.lockedDirs[name] = locked
	}
	mode |= info.Mode()&^fs.ModePerm | 0o700
	if mode == info.Mode() {
		return nil
	}
	return os.Chmod(name, mode)
}

// SetDirTime sets the time of a directory to the latest one that a task has left.
func (r *Receiver) SetDirTime(name string, modified time.Time) {
	if info, err := os.Lstat(name); err != nil || !info.IsDir() {
		return
	}
	if other, ok := r.dirTimes[name]; ok && other.After(modified) {
		modified = other
	}
	r.dirTimes[name] = modified
	_ = os.Chtimes(name, time.Time{}, modified) // only its owner can, for a local task too
}

// openParent lets a returned file be renamed over one that its task has written to. A write needs no permission for the directory, and
// does not change its time. Only the owner can change these, so errors are left to the rename.
func openParent(name string) (restore func()) {
	dir := filepath.Dir(name)
	info, err := os.Stat(dir)
	if err != nil {
		return func() {}
	}
	opened := info.Mode()&0o200 == 0 && os.Chmod(dir, info.Mode()|0o200) == nil
	return func() {
		_ = os.Chtimes(dir, time.Time{}, info.ModTime())
		if opened {
			_ = os.Chmod(dir, info.Mode())
		}
	}
}

// Finish takes those permissions from the owner of directories that tasks have taken.
func (r *Receiver) Finish() (err error) {
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(r.lockedDirs))) {
		if info, statErr := os.Lstat(name); statErr == nil && info.IsDir() {
			err = errors.Join(err, os.Chmod(name, info.Mode()&^r.lockedDirs[name]))
		}
	}
	return err
}

// UnlockCopy makes a returned file writable if it is a copy of one that was read-only only for the task.
func (r *Receiver) UnlockCopy(f *Returned) error {
	if f.Staged == "" || f.Mode&0o222 != 0 {
		return nil
	}
	t := r.tree
	if e := t.entries[f.Path]; e.layer == Shared && e.mode&0o200 != 0 { // as from sed -i; replace then keeps the user's mode
		f.Mode = t.usualMode(e.mode)
		return os.Chmod(f.Staged, f.Mode)
	}
	if r.sharedBySize == nil {
		r.sharedBySize = map[int64][]string{}
		for p, e := range t.entries {
			if e.layer == Shared && e.mode&0o200 != 0 {
				r.sharedBySize[e.size] = append(r.sharedBySize[e.size], p)
			}
		}
	}
	info, err := os.Stat(f.Staged)
	if err != nil {
		return err
	}
	originals := r.sharedBySize[info.Size()]
	if !slices.ContainsFunc(originals, func(p string) bool {
		return path.Base(p) == path.Base(f.Path) || len(originals) <= maxComparedFiles && f.equals(t.local(p))
	}) {
		return nil
	}
	f.Mode |= 0o200
	return os.Chmod(f.Staged, info.Mode()|0o200)
}
