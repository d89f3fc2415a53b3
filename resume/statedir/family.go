package statedir

import (
	"iter"
	"os"
	"path/filepath"
	"strings"
)

// familyPrefix begins the name of an empty file in the directory of a command. The hash of its family follows.
const familyPrefix = "family-"

// Join makes the command one of a family in its working directory, which the strings of key identify. It returns the directories of the
// other members that are not running, the last used first. Each is locked while the caller has it.
func (d *Dir) Join(key ...string) iter.Seq[string] {
	hash, err := hashKey(key)
	if err != nil {
		return nil
	}
	marker := familyPrefix + hash
	if _, err := os.Lstat(filepath.Join(d.Path, marker)); err != nil {
		_ = os.WriteFile(filepath.Join(d.Path, marker), nil, 0o600) // without it, the others do not find this one
	}
	return d.others(func(path string) bool {
		_, err := os.Lstat(filepath.Join(path, marker))
		return err == nil
	})
}

// Writers is like Join for all commands whose -o is a directory, however they spell it and wherever they run.
func (d *Dir) Writers(out string) iter.Seq[string] {
	return d.others(func(path string) bool {
		other := readDescription(path)
		if other.Out != "" && !filepath.IsAbs(other.Out) {
			other.Out = string(other.Dir) + "/" + other.Out
		}
		a, _ := os.Stat(out) // SameFile accepts nil
		b, _ := os.Stat(other.Out)
		return os.SameFile(a, b)
	})
}

func (d *Dir) others(isWanted func(path string) bool) iter.Seq[string] {
	return func(yield func(string) bool) {
		runs := filepath.Dir(d.Path)
		for _, used := range listLocks(runs) {
			path := filepath.Join(runs, strings.TrimSuffix(used.Name(), lockSuffix))
			if path == d.Path || !isWanted(path) {
				continue
			}
			lock, err := acquire(path+lockSuffix, 0)
			if err != nil {
				continue
			}
			more := yield(path)
			_ = lock.Close() // nothing was written
			if !more {
				return
			}
		}
	}
}

// WorkDir returns the working directory of the command that has a state, or "" if that is unknown.
func WorkDir(path string) string { return string(readDescription(path).Dir) }
