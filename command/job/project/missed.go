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
	stems map[string]bool // of the items, with their directories; nil until it is needed
}

// NewMissed returns an empty Missed for a complete tree. Paths outside the scope are never missed. command may have Python code.
func (t *Tree) NewMissed(scope *deps.Scope, command ...string) *Missed {
	m := &Missed{tree: t, scope: scope, paths: map[string]bool{}}
	m.Names = func(dir string) []string {
		if path.IsAbs(dir) { // no flag sends files there
			return nil
		}
		return deps.Disk{}.Names(t.Local(dir))
	}
	m.Absent, m.Unlisted, m.Python = m.addAbsent, m.addUnlisted, deps.NewPythonCode(scope, command)
	return m
}

func (m *Missed) addAbsent(p string) (isNeeded bool) {
	if m.tree.SendsToAll(p) || !m.isMissed(p) { // a worker may have deleted it
		return false
	}
	m.note(p)
	return m.isNeeded(p)
}

// addUnlisted adds a path that a task has not seen in a directory. Python lists the directories of its modules at every start, so there
// the warning names only the kinds of file that the task has read, and modules if it has failed.
func (m *Missed) addUnlisted(p string, l deps.Listing, failed bool) (isNeeded bool) {
	switch t := m.tree; {
	case t.SendsToAll(p), t.omitted[p] && (l.Python || t.isDir(p) && !t.Sends(p)): // the directory may be -o
		return false
	case t.omitted[p] && len(m.paths) == maxMissed, ignore.IsToolDir(t.Local(p)), !m.isMissed(p):
		return false
	}
	if !l.Python || slices.Contains(l.Extensions, path.Ext(p)) || failed && m.isImportable(p) {
		m.note(p)
	}
	return m.isNeeded(p) && !m.isNamedAfterItem(p)
}

func (m *Missed) note(p string) {
	if len(m.paths) < maxMissed {
		m.paths[p] = true
	}
}

// isNeeded reports whether a task fails for a missed path. Programs look for the directories of tools wherever they run, and each task
// is meant to see only its own items.
func (m *Missed) isNeeded(p string) bool {
	t := m.tree
	for ; !IsAncestor(p); p = path.Dir(p) {
		if e, isSent := t.entries[p]; isSent && e.Layer == Own || t.omitted[p] || t.partitionPaths[p] || ignore.IsToolDir(t.Local(p)) {
			return false
		}
	}
	return true
}

// isNamedAfterItem reports whether a file belongs to an item, like a.tfw to a.tif.
func (m *Missed) isNamedAfterItem(p string) bool {
	if m.stems == nil {
		m.stems = map[string]bool{}
		for item := range m.tree.omitted {
			m.stems[path.Join(path.Dir(item), deps.Stem(item))] = true
		}
	}
	return m.stems[path.Join(path.Dir(p), deps.Stem(p))]
}

func (m *Missed) isImportable(p string) bool {
	return deps.IsModule(p) || ignore.HasMarker(m.tree.Local(p), "__init__.py")
}

// isMissed reports whether the user had a path at the submission, no run has returned it, and it is not absent on purpose.
func (m *Missed) isMissed(p string) bool {
	if path.IsAbs(p) || !m.scope.Counts(p, 0) {
		return false
	}
	info, err := os.Stat(m.tree.Local(p))
	if err != nil || IsAncestor(p) || m.tree.IsStream(info) || m.tree.ChangedSinceStart(p) {
		return false
	}
	if slices.ContainsFunc(m.tree.rules, func(r *ignore.Rules) bool { return r.Forbids(m.tree.Local(p), info.IsDir()) }) {
		return false
	}
	if info.IsDir() {
		return !m.tree.hasOnlyResults(p)
	}
	_, isResult := m.tree.History.Find(p, info)
	return !isResult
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

// Forget keeps a path out of the warning, because an error names it.
func (m *Missed) Forget(p string) { delete(m.paths, p) }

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
