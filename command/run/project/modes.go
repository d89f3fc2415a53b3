package project

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
)

const (
	// remoteDirMode has the permissions with which directories arrive.
	remoteDirMode = 0o755
	// maxComparedFiles bounds the files that are read to find the original of a copy with another name.
	maxComparedFiles = 4
)

// ChangeDirMode applies what a task has changed in the permissions of a directory. The owner keeps access until Finish, because other
// tasks may return files there.
func (r *Receiver) ChangeDirMode(p string, mode fs.FileMode) error {
	name := r.tree.local(p)
	info, err := os.Lstat(name)
	if err != nil || !info.IsDir() || r.toolDirs[p] || levelsUp(p) > 0 && !r.tree.outside[p] && !r.tree.entries[p].mode.IsDir() {
		return nil //nolint:nilerr // the directory exists only for the task
	}
	if locked := 0o700 &^ mode; locked != 0 {
		r.lockedDirs[p] |= locked
	}
	changed := (info.Mode() | mode&^remoteDirMode) &^ (0o055 &^ mode)
	if changed == info.Mode() {
		return nil
	}
	return os.Chmod(name, changed)
}

// Finish takes those permissions from the owner of directories that tasks have taken.
func (r *Receiver) Finish() (err error) {
	for _, p := range slices.Backward(slices.Sorted(maps.Keys(r.lockedDirs))) {
		if info, statErr := os.Lstat(r.tree.local(p)); statErr == nil && info.IsDir() {
			err = errors.Join(err, os.Chmod(r.tree.local(p), info.Mode()&^r.lockedDirs[p]))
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
