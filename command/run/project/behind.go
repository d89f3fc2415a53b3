package project

import (
	"io/fs"
	"maps"
	"math"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/sheaf"
)

// These bound the search of ignored directories, which may hold all the user's data.
const maxIgnoredDirs, maxIgnoredEntries = 200, 10_000

// result is a file that an earlier run has returned, or may have returned under another name.
type result struct {
	path string
	info fs.FileInfo
}

// trackedIgnored returns the paths below a directory that its repository tracks although .gitignore matches them. Without Git there are
// none.
func (w *walker) trackedIgnored(dir string) (paths []string) {
	cmd := exec.Command("git", "ls-files", "-z", "--cached", "--ignored", "--exclude-standard")
	cmd.Dir = w.local(dir)
	out, _ := cmd.Output()
	for name := range strings.FieldsFuncSeq(string(out), func(r rune) bool { return r == 0 }) {
		paths = append(paths, w.path(path.Join(dir, name)))
	}
	return paths
}

// addTracked adds the files and submodules that Git tracks although .gitignore matches them.
func (w *walker) addTracked() error {
	if !w.ignoredAny {
		return nil
	}
	for i := 0; i < len(w.repositories); i++ { // adding a submodule extends the list
		for _, p := range w.trackedIgnored(w.repositories[i]) {
			if err := w.addTrackedPath(p); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *walker) addTrackedPath(p string) error {
	info, err := os.Lstat(w.local(p))
	if err != nil || info.IsDir() && !hasMarker(w.local(p), ".git") {
		return nil //nolint:nilerr // the user has deleted or replaced it
	}
	for dir := p; dir != w.root && !isAncestor(dir); dir = path.Dir(dir) {
		if w.omitted[dir] || w.values[dir] || dir != p && isToolDir(w.local(dir)) {
			return nil
		}
	}
	if _, known := w.entries[p]; known || w.rules.forbids(w.local(p), info.IsDir()) || w.leadsToSecret(p) {
		return nil
	}
	return w.addIncluded(p, info)
}

// searchIgnored adds the ignored directories without their content, the upper ones first, and finds the results in them.
func (w *walker) searchIgnored() {
	left := maxIgnoredEntries
	for i := 0; i < min(len(w.ignoredDirs), maxIgnoredDirs); i++ {
		dir := w.ignoredDirs[i]
		f, err := os.Open(w.local(dir))
		if err != nil {
			continue
		}
		w.dirs[dir] = true
		var list []fs.DirEntry
		if left > 0 && !w.rules.forbids(w.local(dir), true) {
			list, _ = f.ReadDir(left) // as much as can be read
		}
		_ = f.Close() // only read
		left -= len(list)
		for _, e := range list {
			p := path.Join(dir, e.Name())
			if w.omitted[p] || w.values[p] || strings.HasPrefix(e.Name(), outdir.StagingPrefix) {
				continue
			}
			if info, err := e.Info(); err == nil {
				w.noteIgnored(p, info)
			}
		}
	}
}

// noteIgnored notes an entry that the rules exclude.
func (w *walker) noteIgnored(p string, info fs.FileInfo) {
	w.ignoredAny = true
	if sheaf.JournalOf(p) != "" {
		w.journals = append(w.journals, p)
	}
	switch name := w.local(p); {
	case info.IsDir() && !isToolDir(name) && !isSecret(name, info):
		w.ignoredDirs = append(w.ignoredDirs, p)
	case !info.IsDir() && (w.history.hasPath(p) || w.history.wasRenamed(p, info)) && !w.rules.forbids(name, false):
		w.results = append(w.results, result{p, info})
	}
}

// addResults adds what earlier runs have returned, as long as the project stays within its limits.
func (w *walker) addResults() error {
	infos := map[string]fs.FileInfo{}
	for _, r := range w.results {
		if _, known := w.entries[r.path]; !known {
			infos[r.path] = r.info
		}
	}
	room := usage{maxFiles - len(w.added), maxBytes - w.bytes}
	if !w.rules.limited {
		room = usage{math.MaxInt, math.MaxInt64}
	}
	for _, p := range fitting(maps.Keys(infos), room, func(p string, _ usage) usage { return usage{1, infos[p].Size()} }) {
		if err := w.addIncluded(p, infos[p]); err != nil {
			return err
		}
	}
	return nil
}

// NoteResult notes a file that a task has returned through {out}.
func (t *Tree) NoteResult(name string) {
	t.OnReturn(name)
	if info, err := os.Lstat(name); err == nil && !info.IsDir() {
		t.history.add(t.path(name), info, 0)
	}
}

// AddSiblings is AddItem for up to limit small files that are named after an item and lie beside it, such as a.log for a.txt, and that do
// not travel otherwise. A task may append to them.
func (t *Tree) AddSiblings(item string, limit int) (own []string) {
	dir, name := path.Split(t.path(item))
	stem := func(name string) string { return strings.TrimSuffix(name, path.Ext(name)) }
	if t.siblings[dir] == nil {
		t.siblings[dir] = map[string][]string{}
		list, _ := os.ReadDir(t.local(dir)) // the task does not have to read it
		for _, e := range list {
			p := dir + e.Name()
			if _, known := t.entries[p]; !known && !t.omitted[p] && e.Type().IsRegular() && stem(e.Name()) != "" {
				t.siblings[dir][stem(e.Name())] = append(t.siblings[dir][stem(e.Name())], p)
			}
		}
	}
	for _, p := range t.journalsOf(dir + name) {
		if added, _ := t.AddItem(p); len(own) < limit { // Check notices one that is missing
			own = append(own, added...)
		}
	}
	for _, p := range slices.Compact(slices.Concat(t.siblings[dir][stem(name)], t.siblings[dir][name])) {
		info, err := os.Lstat(t.local(p))
		if err != nil || len(own) >= limit || slices.Contains(own, p) || info.Size() > maxPrivateBytes || t.isStream(info) ||
			isSecret(t.local(p), info) || slices.ContainsFunc(t.rules, func(r *rules) bool { return r.forbids(t.local(p), false) }) {
			continue
		}
		if canOpen(t.local(p), os.O_RDONLY) {
			added, _ := t.AddItem(p) // it has just been found
			own, t.values[p] = append(own, added...), true
		}
	}
	return own
}

// canOpen reports whether the user has the permission to open a regular file.
func canOpen(name string, flag int) bool {
	f, err := os.OpenFile(name, flag, 0)
	if err == nil {
		_ = f.Close() // unused
	}
	return !os.IsPermission(err)
}
