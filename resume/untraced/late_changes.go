package untraced

import (
	"io/fs"
	"iter"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/pattern"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Nobody has seen the files of an orphan's task at its end. Without a trace, only their change times show that they are as it left them.

// LastChange returns when a path last changed, with trees also anything below it. For one that is gone, that is the last change of the
// nearest directory above it.
func LastChange(path string, trees bool) int64 {
	if runpath.IsGone(path) {
		return dirChange(filepath.Dir(filepath.Clean(path)))
	}
	changed := stamp.Stat([]string{path}, trees).Changed
	if trees && runpath.IsDir(path) {
		_ = filepath.WalkDir(path+string(filepath.Separator), func(name string, e fs.DirEntry, err error) error {
			if err == nil && e.IsDir() {
				changed = max(changed, dirChange(name))
			}
			return nil // tasks cannot read the rest either
		})
	}
	return changed
}

// dirChange returns the change time of a directory, or of the nearest one above it that exists.
func dirChange(dir string) int64 {
	for ; ; dir = filepath.Dir(dir) {
		if info, err := netfs.Stat(dir); err == nil {
			return deps.ChangeTime(info)
		}
		if dir == filepath.Dir(dir) {
			return 0
		}
	}
}

// AnyChangedSince reports whether a path has changed after a time. With areItems, all of them existed, and directories count too.
func AnyChangedSince(paths []string, areItems bool, since int64) bool {
	return slices.ContainsFunc(paths, func(path string) bool {
		if runpath.IsGone(path) {
			return areItems
		}
		return LastChange(path, areItems) > since
	})
}

// LateChanges finds the changes that have followed the tasks of a run.
type LateChanges struct {
	Named *NamedFinder
	End   int64              // of the run
	Globs iter.Seq[[]string] // of each item

	pathWords map[int]bool // see isPath
}

// HasLaterChange reports whether the other files of an item may not be as its task left them. Other tasks may write to these and beside
// them, so the end of the run is the limit. For a file that is gone, it is the end of the task.
func (o *LateChanges) HasLaterChange(paths, globs []string, ended int64) bool {
	for k, glob := range globs {
		path := filepath.Clean(shellscript.Unescape(glob))
		if slices.ContainsFunc(paths, func(p string) bool { return filepath.Clean(p) == path }) {
			continue
		}
		changed := o.Named.Find(glob).Changed
		switch {
		case pattern.HasMeta(glob, 0):
			if o.isPath(k) {
				literal := shellscript.Unescape(glob[:strings.IndexAny(glob+"*", "*?[")])
				dir, _ := filepath.Split(literal)
				changed = max(changed, dirChange(filepath.Clean(dir)))
			}
		case runpath.IsDir(path):
			if path != "." && !o.Named.paths.IsOut(path) { // their entries change with every command and commit
				changed = max(changed, dirChange(path))
			}
		case runpath.IsGone(path) && o.isPath(k) && LastChange(path, false) > ended:
			return true
		}
		if changed > o.End {
			return true
		}
	}
	return false
}

// isPath reports whether a word of Plan.Named stands for a file with any item. Otherwise it is more likely another kind of argument.
func (o *LateChanges) isPath(k int) bool {
	found, known := o.pathWords[k]
	if known {
		return found
	}
	for globs := range o.Globs {
		if found = k < len(globs) && o.Named.Find(globs[k]).Count > 0; found {
			break
		}
	}
	if o.pathWords == nil {
		o.pathWords = map[int]bool{}
	}
	o.pathWords[k] = found
	return found
}
