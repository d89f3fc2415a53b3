package journal

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"mvdan.cc/sh/v3/pattern"
)

// Nobody has seen the files of an orphan's task at its end. Only their change times show that they are still as it left them.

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
			_, changed := inodeState(info)
			return changed
		} else if dir == filepath.Dir(dir) {
			return 0
		}
	}
}

// ChangedSince returns the paths that have changed after a time. items says that all existed, and that directories count too.
func ChangedSince(paths []string, items bool, since time.Time) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		if isGone(path) {
			return !items
		}
		return lastChange(path, items) <= since.UnixNano()
	})
}

// ChangedItems returns the items of a partition that have changed since the orphan started.
func (o *Orphan) ChangedItems(partition int) (changed []string) {
	if partition < len(o.tasks) {
		for _, item := range o.taskItems(o.tasks[partition]) {
			changed = append(changed, ChangedSince(item.Paths, o.run.plan.Files, time.Unix(0, o.run.started))...)
		}
	}
	return changed
}

func (o *Orphan) taskItems(t Task) (items []*savedItem) {
	for _, unit := range t.Units {
		for i, end := o.run.plan.Range(int(unit)); i < end; i++ {
			items = append(items, &o.items[i])
		}
	}
	return items
}

// mayHaveEdited reports whether the task of an item may have changed a file that existed before it.
func (o *Orphan) mayHaveEdited(item *savedItem, ended int64) bool {
	return len(ChangedSince(item.Paths, o.run.plan.Files, time.Unix(0, o.run.started))) > 0 ||
		slices.ContainsFunc(item.Existed, func(k int32) bool {
			changed := statFiles([]string{unescape(item.Named[k])}, false).changed
			return o.run.started < changed && changed <= ended
		})
}

// doubtfulFiles returns the other files of an item that may not be as its task left them. Other tasks may write to these and beside them,
// so the end of the run is the limit, except for a missing file that is known to have existed.
func (o *Orphan) doubtfulFiles(item *savedItem, ended int64) (paths []string) {
	for _, path := range item.Targets {
		if isGone(path) && lastChange(path, false) > ended {
			paths = append(paths, path)
		}
	}
	for k, glob := range item.Named {
		path, limit := filepath.Clean(unescape(glob)), o.end
		if slices.ContainsFunc(item.Paths, func(p string) bool { return filepath.Clean(p) == path }) || slices.Contains(paths, path) {
			continue
		}
		changed := o.run.named.find(glob).changed
		switch {
		case pattern.HasMeta(glob, 0):
			if o.isPath(k) {
				changed = max(changed, dirChange(filepath.Dir(unescape(glob[:strings.IndexAny(glob+"*", "*?[")])+"x")))
			}
		case isDir(path):
			if path != "." && !o.run.named.search.isOut(path) { // their entries change with every command and commit
				changed = max(changed, dirChange(path))
			}
		case isGone(path) && slices.Contains(item.Existed, int32(k)):
			changed, limit = lastChange(path, false), ended
		case isGone(path) && o.isPath(k):
			changed = lastChange(path, false)
		}
		if changed > limit {
			paths = append(paths, path)
		}
	}
	return paths
}

// isPath reports whether a word of Plan.Named stands for a file with any item. Otherwise it is more likely another kind of argument.
func (o *Orphan) isPath(k int) bool {
	found, known := o.pathWords[k]
	if !known {
		found = slices.ContainsFunc(o.items, func(item savedItem) bool {
			return k < len(item.Named) && o.run.named.find(item.Named[k]).count > 0
		})
		o.pathWords[k] = found
	}
	return found
}
