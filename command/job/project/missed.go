package project

import (
	"os"
	"path"
	"slices"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/ignore"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// Missed finds the user's files that tasks have looked for, but that did not travel.
type Missed struct {
	*deps.Missed
	tree  *Tree
	out   string
	stems map[string]bool // of the items, with their directories; nil until it is needed
}

// NewMissed returns an empty Missed for a complete tree. Paths outside the scope are never missed. out is -o, or "".
func (t *Tree) NewMissed(scope *deps.Scope, out string, command ...string) *Missed {
	m := &Missed{tree: t}
	if p := t.PathOf(out); out != "" && !IsAncestor(p) {
		m.out = p
	}
	names := func(dir string) []string { return deps.Disk{}.Names(t.Local(dir)) }
	m.Missed = deps.NewMissed(deps.Behind{Names: names, Absence: m.absence}, scope, scriptscan.NewCommand(command...))
	return m
}

func (m *Missed) absence(p string) deps.Absence {
	t := m.tree
	switch {
	case t.SendsToAll(p), IsAncestor(p), p == m.out: // a worker may have deleted the first
		return deps.Intended
	case t.omitted[p] && !t.isForbidden(p, false): // a listing may lack millions of items
		return deps.OfItem
	case !m.isMissed(p):
		return deps.Intended
	case m.out != "" && subpath.Within(p, m.out):
		return deps.InOut
	}
	why := deps.Unsent
	for above := p; !IsAncestor(above); above = path.Dir(above) {
		if ignore.IsToolDir(t.Local(above)) {
			return deps.OfTool
		}
		if e, isSent := t.entries[above]; isSent && e.Layer == Own || t.omitted[above] || t.partitionPaths[above] {
			why = deps.OfItem
		}
	}
	if m.isNamedAfterItem(p) {
		return deps.OfItem
	}
	return why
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

// isMissed reports whether the user had a path at the submission, no run has returned it, and it is not absent on purpose.
func (m *Missed) isMissed(p string) bool {
	info, err := os.Stat(m.tree.Local(p))
	if err != nil || m.tree.IsStream(info) || m.tree.ChangedSinceStart(p) || m.tree.isForbidden(p, info.IsDir()) {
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

// Warning returns the warning about the missed files, except for one that an error names, or "".
func (m *Missed) Warning(except string) string {
	paths, _ := m.Paths()
	paths = slices.DeleteFunc(paths, func(p string) bool { return p == except })
	if len(paths) == 0 {
		return ""
	}
	var names phrase.Examples
	for _, p := range paths {
		names.Add(p)
	}
	flags, covering := "", m.cover(paths)
	for _, p := range covering[:min(len(covering), phrase.MaxExamples)] {
		flags += " -with " + phrase.ShellQuote(p)
	}
	return names.AppendTo(nil, "tasks looked for files that you have, but that did not travel: %s")[0] +
		"\nto send them, add" + flags + "; if tasks do not need them, add -ignore PATH"
}

// cover returns sorted paths, with a directory in the place of several files in it. That would not send a secret.
func (m *Missed) cover(paths []string) (covering []string) {
	counts := map[string]int{}
	for _, p := range paths {
		counts[path.Dir(p)]++
	}
	for _, p := range paths {
		if m.tree.isSecret(p) {
			covering = append(covering, p)
			continue
		}
		if dir := path.Dir(p); !IsAncestor(dir) && counts[dir] > 1 {
			p = dir
		}
		if !slices.ContainsFunc(covering, func(other string) bool { return subpath.Within(p, other) }) {
			covering = append(covering, p)
		}
	}
	return covering
}
