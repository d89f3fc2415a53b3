package project

import (
	"io/fs"
	"maps"
	"math"
	"os"
	"path"
	"strings"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

// These bound the search of ignored directories, which may hold all the user's data.
const maxIgnoredDirs, maxIgnoredEntries = 200, 10_000

// hiddenName matches a path with a hidden element.
var hiddenName = lazy.Regexp(`(^|/)\.[^./]`)

// result is a file that an earlier run has returned, or may have returned under another name.
type result struct {
	path string
	info fs.FileInfo
}

// addTracked adds the secrets that .sheafignore lists, and the files and submodules that Git tracks although they are ignored or hidden.
func (w *walker) addTracked() error {
	for _, name := range w.rules.Listed() {
		if p := w.tree.PathOf(name); subpath.Within(name, w.tree.Local(w.root)) {
			if err := w.addTrackedPath(p); err != nil {
				return err
			}
		}
	}
	if !w.ignoredAny {
		return nil
	}
	for i := 0; i < len(w.repositories); i++ { // adding a submodule extends the list
		for _, name := range ignore.TrackedPrivate(w.tree.Local(w.repositories[i])) {
			if err := w.addTrackedPath(w.tree.PathOf(path.Join(w.repositories[i], name))); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *walker) addTrackedPath(p string) error {
	info, err := os.Lstat(w.tree.Local(p))
	if err != nil {
		return nil //nolint:nilerr // the user has deleted it
	}
	if info.IsDir() && !ignore.HasMarker(w.tree.Local(p), ".git") { // the user has replaced it
		return nil
	}
	_, known := w.tree.entries[p]
	if known || w.isExcluded(p) || w.hasExcludedAncestor(p) || w.rules.Kind(w.tree.Local(p)) > ignore.Private {
		return nil
	}
	return w.addIncluded(p, info)
}

// isExcluded reports whether a path is no part of the project, because it is omitted or travels only to single partitions.
func (w *walker) isExcluded(p string) bool {
	return w.tree.omitted[p] || w.tree.partitionPaths[p]
}

func (w *walker) hasExcludedAncestor(p string) bool {
	for dir := path.Dir(p); dir != w.root && !IsAncestor(dir); dir = path.Dir(dir) {
		if w.isExcluded(dir) {
			return true
		}
	}
	return false
}

// searchIgnored adds the ignored directories without their content, breadth first, and finds the results in them. Hidden ones come last,
// and are not added: a program would take an empty one for its settings.
func (w *walker) searchIgnored() {
	budget := maxIgnoredEntries
	for i := 0; i < maxIgnoredDirs && len(w.ignoredDirs)+len(w.hiddenDirs) > 0; i++ { // noteIgnored extends the lists
		queue := &w.ignoredDirs
		if len(*queue) == 0 {
			queue = &w.hiddenDirs
		}
		dir := (*queue)[0]
		*queue = (*queue)[1:]
		f, err := os.Open(w.tree.Local(dir))
		if err != nil {
			continue
		}
		if queue == &w.ignoredDirs {
			w.tree.dirs[dir] = true
		}
		var list []fs.DirEntry
		if budget > 0 && !w.rules.Forbids(w.tree.Local(dir), true) {
			list, _ = f.ReadDir(budget) // as much as can be read
		}
		_ = f.Close() // only read
		budget -= len(list)
		for _, e := range list {
			p := path.Join(dir, e.Name())
			if w.isExcluded(p) || strings.HasPrefix(e.Name(), deliver.TempPrefix) || workdir.IsSkipped(e.Name()) {
				continue
			}
			if info, err := e.Info(); err == nil {
				w.noteIgnored(p, info)
			}
		}
	}
}

// noteIgnored handles an entry that the rules exclude. It records a database's journal, queues a directory for searchIgnored, and collects
// a result of an earlier run.
func (w *walker) noteIgnored(p string, info fs.FileInfo) {
	w.ignoredAny = true
	if sheaf.JournalOf(p) != "" {
		w.builder.journals = append(w.builder.journals, p)
	}
	switch name := w.tree.Local(p); {
	case info.IsDir() && (ignore.IsToolDir(name) || w.rules.IsSecret(name, info)):
	case info.IsDir() && strings.HasPrefix(info.Name(), workdir.ReservedPrefix): // Python deletes its results there at any time
	case info.IsDir() && hiddenName.MatchString(strings.TrimPrefix(p, w.root+"/")):
		w.hiddenDirs = append(w.hiddenDirs, p)
	case info.IsDir():
		w.ignoredDirs = append(w.ignoredDirs, p)
	case w.tree.History.hasPath(p), w.tree.History.wasRenamed(p, info):
		if !w.rules.Forbids(name, false) {
			w.results = append(w.results, result{p, info})
		}
	}
}

// addResults adds what earlier runs have returned, as long as the project stays within its limits.
func (w *walker) addResults() error {
	infos := map[string]fs.FileInfo{}
	for _, r := range w.results {
		if _, known := w.tree.entries[r.path]; !known {
			infos[r.path] = r.info
		}
	}
	limit := usage{maxFiles - len(w.added), maxBytes - w.bytes}
	if !w.rules.Limited {
		limit = usage{math.MaxInt, math.MaxInt64}
	}
	for _, p := range fitting(maps.Keys(infos), limit, func(p string, _ usage) usage { return usage{1, infos[p].Size()} }) {
		if err := w.addIncluded(p, infos[p]); err != nil {
			return err
		}
	}
	return nil
}
