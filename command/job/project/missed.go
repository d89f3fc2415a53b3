package project

import (
	"maps"
	"os"
	"path"
	"slices"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

// maxMissed bounds the paths that are kept. A warning names only a few.
const maxMissed = 1000

// Missed finds the user's files that tasks have looked for, but that did not travel. Add a trace before the task's files are moved into
// place.
type Missed struct {
	deps.MissFinder
	tree  *Tree
	scope *deps.Scope
	paths map[string]bool
}

// NewMissed returns an empty Missed for a complete tree. Paths outside the scope are never missed.
func (t *Tree) NewMissed(scope *deps.Scope) *Missed {
	m := &Missed{tree: t, scope: scope, paths: map[string]bool{}}
	m.Names = func(dir string) []string {
		if path.IsAbs(dir) { // no flag sends files there
			return nil
		}
		return deps.Disk{}.Names(t.Local(dir))
	}
	m.Absent, m.Unlisted = m.add, m.addUnlisted
	return m
}

// addUnlisted adds a path that a task has not seen in a directory. Python lists the directories of its modules at every start, so there
// only the kinds of file count that the task has read, and modules if it has failed.
func (m *Missed) addUnlisted(p string, l deps.Listing, failed bool) {
	switch {
	case m.tree.SendsToAll(p):
	case m.tree.omitted[p] && m.tree.isDir(p) && !m.tree.Sends(p): // such as -o
	case !l.Python:
		if !ignore.IsToolDir(m.tree.Local(p)) {
			m.add(p)
		}
	case m.tree.omitted[p]:
	case slices.Contains(l.Extensions, path.Ext(p)), failed && m.isImportable(p):
		m.add(p)
	}
}

func (m *Missed) isImportable(p string) bool {
	return deps.IsModule(p) || ignore.HasMarker(m.tree.Local(p), "__init__.py")
}

// add adds a path if the user had it at the submission, and no run has returned it.
func (m *Missed) add(p string) {
	if len(m.paths) == maxMissed || path.IsAbs(p) || !m.scope.Counts(p, 0) {
		return
	}
	info, err := os.Stat(m.tree.Local(p))
	if err != nil || IsAncestor(p) || m.tree.IsStream(info) || m.tree.ChangedSinceStart(p) {
		return
	}
	_, isResult := m.tree.History.Find(p, info)
	if info.IsDir() {
		isResult = m.tree.hasOnlyResults(p)
	}
	if !isResult {
		m.paths[p] = true
	}
}

// hasOnlyResults reports whether a directory has no files other than those that runs have returned.
func (t *Tree) hasOnlyResults(dir string) bool {
	for _, name := range (deps.Disk{}).Names(t.Local(dir)) {
		p := path.Join(dir, name)
		info, err := os.Lstat(t.Local(p))
		if err != nil {
			continue
		}
		_, isResult := t.History.Find(p, info)
		if info.IsDir() {
			isResult = t.hasOnlyResults(p)
		}
		if !isResult {
			return false
		}
	}
	return true
}

// Warning returns the warning about the missed files, or "".
func (m *Missed) Warning() string {
	paths := slices.Sorted(maps.Keys(m.paths))
	if len(paths) == 0 {
		return ""
	}
	var names phrase.Examples
	for _, p := range paths {
		names.Add(p)
	}
	flags, covering := "", cover(paths)
	for _, p := range covering[:min(len(covering), phrase.MaxExamples)] {
		flags += " -with " + phrase.ShellQuote(p)
	}
	return names.AppendTo(nil, "tasks looked for files that you have, but that did not travel: %s")[0] +
		"\nto send them, add" + flags + "; if tasks do not need them, add -ignore PATH"
}

// cover returns sorted paths, with a directory in the place of several files in it.
func cover(paths []string) (covering []string) {
	counts := map[string]int{}
	for _, p := range paths {
		counts[path.Dir(p)]++
	}
	for _, p := range paths {
		if dir := path.Dir(p); !IsAncestor(dir) && counts[dir] > 1 {
			p = dir
		}
		if !slices.ContainsFunc(covering, func(other string) bool { return subpath.Within(p, other) }) {
			covering = append(covering, p)
		}
	}
	return covering
}
