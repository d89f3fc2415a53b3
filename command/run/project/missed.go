package project

import (
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/deps"
)

// maxMissed bounds the paths that are kept. A warning names only a few.
const maxMissed = 1000

// maxViews bounds the different listings of a directory that are checked. The second shows that the first task's own item is missed too.
const maxViews = 2

// Missed finds the user's files that tasks have looked for, but that did not travel.
type Missed struct {
	tree    *Tree
	scope   *deps.Scope
	sets    deps.Sets
	checked map[deps.SetID]bool
	listed  map[listingKey][]deps.SetID
	paths   map[string]bool
}

// listingKey has what decides which names of a directory count.
type listingKey struct {
	dir, extensions string
	python, failed  bool
}

// NewMissed returns an empty Missed for a complete tree. Paths outside the scope are never missed.
func (t *Tree) NewMissed(scope *deps.Scope) *Missed {
	return &Missed{tree: t, scope: scope, sets: deps.Sets{}, checked: map[deps.SetID]bool{},
		listed: map[listingKey][]deps.SetID{}, paths: map[string]bool{}}
}

// Add adds the trace of a task, before its files are moved into place.
func (m *Missed) Add(t *deps.Trace, failed bool) {
	maps.Copy(m.sets, t.Sets)
	m.addAccesses(t.Accesses)
	for _, id := range t.Shared {
		if files, known := m.sets[id]; known && !m.checked[id] {
			m.checked[id] = true
			m.addAccesses(files)
		}
	}
	for _, l := range t.Listings {
		key := listingKey{l.Dir, strings.Join(l.Extensions, "/"), l.Python, failed}
		if seen, known := m.sets[l.Names]; known && len(m.listed[key]) < maxViews && !slices.Contains(m.listed[key], l.Names) {
			m.listed[key] = append(m.listed[key], l.Names)
			m.addListing(l, seen, failed)
		}
	}
}

func (m *Missed) addAccesses(list []deps.Access) {
	for _, a := range list {
		if !a.IsWritten() && a.Stamp.Kind == deps.Absent {
			m.add(a.Path)
		}
	}
}

// addListing adds the names that a task has not seen in a directory. Python lists the directories of its modules at every start, so there
// only the kinds of file count that the task has read, and modules if it has failed.
func (m *Missed) addListing(l deps.Listing, seen []deps.Access, failed bool) {
	for _, name := range (deps.Disk{}).Names(m.tree.local(l.Dir)) {
		p := path.Join(l.Dir, name)
		_, wasSeen := slices.BinarySearchFunc(seen, name, func(a deps.Access, name string) int { return strings.Compare(a.Path, name) })
		switch {
		case wasSeen, name[0] == '.', m.tree.SendsToAll(p), m.tree.omitted[p] && m.tree.isDir(p) && !m.tree.Sends(p):
		case !l.Python && !isToolDir(m.tree.local(p)):
			m.add(p)
		case l.Python && !m.tree.omitted[p] && (slices.Contains(l.Extensions, path.Ext(name)) || failed && m.isImportable(p)):
			m.add(p)
		}
	}
}

func (m *Missed) isImportable(p string) bool {
	return deps.IsModule(p) || hasMarker(m.tree.local(p), "__init__.py")
}

// add adds a path if the user had it at the submission, and no run has returned it.
func (m *Missed) add(p string) {
	if len(m.paths) == maxMissed || !m.scope.Counts(p, 0) {
		return
	}
	info, err := os.Stat(m.tree.local(p))
	if err != nil || isAncestor(p) || m.tree.isStream(info) || m.tree.ChangedSinceStart(p) && !info.IsDir() {
		return
	}
	if _, isResult := m.tree.history.find(p, info); !isResult && (!info.IsDir() || !m.tree.hasOnlyResults(p)) {
		m.paths[p] = true
	}
}

// hasOnlyResults reports whether a directory has no files other than those that runs have returned.
func (t *Tree) hasOnlyResults(dir string) bool {
	return !slices.ContainsFunc(deps.Disk{}.Names(t.local(dir)), func(name string) bool {
		p := path.Join(dir, name)
		info, err := os.Lstat(t.local(p))
		if err != nil || info.IsDir() {
			return err == nil && !t.hasOnlyResults(p)
		}
		_, isResult := t.history.find(p, info)
		return !isResult
	})
}

// Warning returns the warning about the missed files, or "".
func (m *Missed) Warning() string {
	paths := slices.Sorted(maps.Keys(m.paths))
	if len(paths) == 0 {
		return ""
	}
	var names examples
	for _, p := range paths {
		names.add(p)
	}
	flags, covering := "", cover(paths)
	for _, p := range covering[:min(len(covering), maxExamples)] {
		flags += " -with " + output.ShellQuote(p)
	}
	return names.appendTo(nil, "tasks looked for files that you have, but that did not travel: %s")[0] +
		"\nto send them, add" + flags + "; if tasks do not need them, add -ignore PATH"
}

// cover returns sorted paths, with a directory in the place of several files in it.
func cover(paths []string) (covering []string) {
	counts := map[string]int{}
	for _, p := range paths {
		counts[path.Dir(p)]++
	}
	for _, p := range paths {
		if dir := path.Dir(p); !isAncestor(dir) && counts[dir] > 1 {
			p = dir
		}
		if !slices.ContainsFunc(covering, func(other string) bool { return deps.IsBelow(p, other) }) {
			covering = append(covering, p)
		}
	}
	return covering
}
