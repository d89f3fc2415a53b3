package donefile

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/workload"
)

// looksLikeItem reports whether the shell may have expanded one glob to the file and to the items, and the file lists none like those.
func (f *File) looksLikeItem(w *workload.Work) bool {
	args, paths := f.ui.Args, w.Request.Args
	i := slices.Index(args, f.name)
	if w.List.Kind != items.Files || i < 0 || i+1 == len(args) || !slices.Contains(paths, args[i+1]) || slices.Contains(paths, f.name) {
		return false
	}
	next := args[i+1]
	if !exists(next) || !areAlike(f.name, next) && !isFirstOfDirectory(f.name, paths) {
		return false
	}
	listsFiles := false
	_, _ = f.list.read(func(line string) error { // it was just read
		if values, _, ok := f.format.parse(line); ok && !listsFiles {
			listsFiles = exists(values[0]) || strings.ContainsAny(next, "./") && areAlike(values[0], next)
		}
		return nil
	})
	return !listsFiles
}

// areAlike reports whether two paths have the same extension and depth.
func areAlike(a, b string) bool {
	depth := func(path string) int { return strings.Count(filepath.Clean(path), string(filepath.Separator)) }
	return filepath.Ext(a) == filepath.Ext(b) && depth(a) == depth(b)
}

// isFirstOfDirectory reports whether a path and some others may be the expansion of DIR/*.
func isFirstOfDirectory(first string, others []string) bool {
	entries, _ := os.ReadDir(filepath.Dir(first)) // then no shell has listed it
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), ".") })
	return len(entries) == len(others)+1 && filepath.Dir(first) == filepath.Dir(others[0]) &&
		(first < others[0] || strings.ToLower(first) < strings.ToLower(others[0]))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
