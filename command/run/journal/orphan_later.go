package journal

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/pattern"
)

// Nobody has seen the files of an orphan's task at its end. Without a trace, only their change times show that they are as it left them.

// lastChange returns when a path last changed, with trees also anything below it. For one that is gone, that is the last change of the
// nearest directory above it.
func lastChange(path string, trees bool) int64 {
	if isGone(path) {
		return dirChange(filepath.Dir(filepath.Clean(path)))
	}
	changed := statFiles([]string{path}, trees).changed
	if trees && isDir(path) {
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
		if info, err := os.Stat(dir); err == nil {
			return changeTime(info)
		}
		if dir == filepath.Dir(dir) {
			return 0
		}
	}
}

// anyChangedSince reports whether a path has changed after a time. With areItems, all of them existed, and directories count too.
func anyChangedSince(paths []string, areItems bool, since int64) bool {
	return slices.ContainsFunc(paths, func(path string) bool {
		if isGone(path) {
			return areItems
		}
		return lastChange(path, areItems) > since
	})
}

// hasLaterChange reports whether the other files of an item may not be as its task left them. Other tasks may write to these and beside
// them, so the end of the run is the limit. For a file that is gone, it is the end of the task.
func (o *Orphan) hasLaterChange(item *savedItem, ended int64) bool {
	for k, glob := range item.Named {
		path := filepath.Clean(unescape(glob))
		if slices.ContainsFunc(item.Paths, func(p string) bool { return filepath.Clean(p) == path }) {
			continue
		}
		changed := o.recorder.named.find(glob).changed
		switch {
		case pattern.HasMeta(glob, 0):
			if o.isPath(k) {
				literal := unescape(glob[:strings.IndexAny(glob+"*", "*?[")])
				dir, _ := filepath.Split(literal)
				changed = max(changed, dirChange(filepath.Clean(dir)))
			}
		case isDir(path):
			if path != "." && !o.earlier.paths.isOut(path) { // their entries change with every command and commit
				changed = max(changed, dirChange(path))
			}
		case isGone(path) && o.isPath(k) && lastChange(path, false) > ended:
			return true
		}
		if changed > o.end {
			return true
		}
	}
	return false
}

// isPath reports whether a word of Plan.Named stands for a file with any item. Otherwise it is more likely another kind of argument.
func (o *Orphan) isPath(k int) bool {
	found, known := o.pathWords[k]
	if !known {
		found = slices.ContainsFunc(o.saved.items, func(item savedItem) bool {
			return k < len(item.Named) && o.recorder.named.find(item.Named[k]).count > 0
		})
		o.pathWords[k] = found
	}
	return found
}
