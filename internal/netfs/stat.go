package netfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/inode"
)

// freshDirs has the directories whose attributes were just fetched, with those above them.
var freshDirs = memo[string, bool]{lifetime: time.Second}

// Lstat is like os.Lstat, but asks the server of a network file system. Otherwise a change on another machine stays hidden for a minute.
func Lstat(path string) (fs.FileInfo, error) {
	cached, err := os.Lstat(path)
	if err == nil && !HasFile(path, cached) {
		return cached, nil
	}
	if _, isFresh := prefetched.Load(path); isFresh {
		return cached, err
	}
	dir := filepath.Dir(filepath.Clean(path))
	if err != nil && !Has(dir) {
		return nil, err
	}
	refreshChain(dir)
	if err == nil && refresh(path, false) {
		info, err := os.Lstat(path)
		if err == nil && inode.ChangeTime(info) == inode.ChangeTime(cached) { // so it has not lost its name either
			return info, nil
		}
	}
	for !refresh(dir, true) && dir != filepath.Dir(dir) { // a directory that has changed drops its cached names and absences
		dir = filepath.Dir(dir)
	}
	return os.Lstat(path)
}

// prefetched has the paths of Trust.
var prefetched sync.Map

// Trust has Lstat take the kernel's word about a path until end is called, because the caller has just asked the server. So a serial step
// can have its requests made concurrently beforehand.
func Trust(path string) (end func()) {
	prefetched.Store(path, true)
	return func() { prefetched.Delete(path) }
}

// refreshChain has the names on the way to a directory's files looked up again, if another machine has changed them.
func refreshChain(dir string) {
	freshDirs.get(dir, func() bool {
		if parent := filepath.Dir(dir); parent != dir {
			refreshChain(parent)
		}
		if _, err := os.Readlink(dir); err == nil {
			if target, err := filepath.EvalSymlinks(dir); err == nil { // it has no links, so this ends
				refreshChain(target)
			}
		}
		return refresh(dir, true)
	})
}

// Stat is Lstat for os.Stat.
func Stat(path string) (fs.FileInfo, error) {
	info, err := Lstat(path)
	if err != nil || info.Mode().Type() != fs.ModeSymlink {
		return info, err
	}
	if info, err = os.Stat(path); err == nil && !HasFile(path, info) {
		return info, nil
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		_, _ = Lstat(target) // os.Stat reports an error
	}
	return os.Stat(path)
}

// Open is like os.Open, but finds the file that has the name on the server now.
func Open(path string) (*os.File, error) {
	_, _ = Stat(path) // os.Open reports an error
	return os.Open(path)
}
