package statedir

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/command/userfile"
)

const (
	// pruneInterval keeps short commands from measuring all directories.
	pruneInterval = time.Hour
	// smallBytes is the size up to which a directory is not worth removing for its space, and does not trigger pruning.
	smallBytes = 1 << 20
	// prunedFile is modified whenever the directories are pruned.
	prunedFile = "pruned"
)

// limits bound the state of all commands. The directories that were used longest ago are removed first.
type limits struct {
	age   time.Duration
	count int
	bytes int64
}

// defaultLimits let a run be resumed after a holiday, and hold the stdout of ten large runs.
var defaultLimits = limits{age: 30 * 24 * time.Hour, count: 1000, bytes: 10 << 30}

// prune removes other directories that exceed the limits and are not in use. It ignores errors: the next command tries again.
func (d *Dir) prune(now time.Time, limit limits) {
	runs := filepath.Dir(d.Path)
	marker := filepath.Join(runs, prunedFile)
	info, err := os.Stat(marker)
	prunedRecently := err == nil && now.Sub(info.ModTime()).Abs() < pruneInterval
	if prunedRecently && userfile.TreeSize(d.Path) <= smallBytes {
		return
	}
	_ = os.WriteFile(marker, []byte("\n"), 0o600)
	entries, _ := os.ReadDir(runs)
	var locks []fs.FileInfo
	for _, e := range entries {
		info, err := e.Info()
		if err == nil && strings.HasSuffix(e.Name(), lockSuffix) {
			locks = append(locks, info)
		}
	}
	slices.SortFunc(locks, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	var total int64
	for i, lock := range locks {
		path := filepath.Join(runs, strings.TrimSuffix(lock.Name(), lockSuffix))
		size := userfile.TreeSize(path)
		tooOld := isObsolete(path) || now.Sub(lock.ModTime()) > limit.age
		tooLarge := size > smallBytes && total+size > limit.bytes
		exceeds := tooOld || tooLarge || i >= limit.count
		if !exceeds || path == d.Path || !remove(path) {
			total += size
		}
	}
}

// remove deletes a directory and its lock file, unless it is in use.
func remove(path string) bool {
	lock, err := acquire(path+lockSuffix, 0)
	if err != nil {
		return false
	}
	defer func() { _ = lock.Close() }() // nothing was written
	if RemoveAll(path) != nil {
		return false
	}
	_ = os.Remove(lock.Name()) // Windows cannot remove an open file; it is tiny
	return true
}

// RemoveAll removes a tree, even if tasks have left read-only directories in it.
func RemoveAll(path string) error {
	if os.RemoveAll(path) == nil {
		return nil
	}
	_ = filepath.WalkDir(path, func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			_ = os.Chmod(name, 0o700) // the removal reports the error
		}
		return nil
	})
	return os.RemoveAll(path)
}
