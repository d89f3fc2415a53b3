package deps

import (
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/subpath"
)

// Place is the working directory and the home of a run, without links.
type Place struct{ Dir, Home string }

// Move translates the absolute paths of traces from one place to another. A trace cannot tell ../x, ~/x and a literal path apart, so a
// path becomes several candidates. One of them must exist, all that exist must match, and an absent file must be absent in all.
type Move struct {
	from, to Place
	disk     Disk
	scope    Scope           // of the former place
	parents  []string        // the directories above the new one that were not above the former one
	found    map[string]bool // the candidates of the paths that tasks have found
	cache    map[string][]string
}

// NewMove returns a move to the directory of a disk.
func NewMove(from, to Place, disk Disk) *Move {
	m := &Move{from: from, to: to, disk: disk, scope: Scope{Dir: from.Dir, Home: from.Home}, found: map[string]bool{},
		cache: map[string][]string{}}
	for dir := filepath.Dir(to.Dir); !subpath.Within(from.Dir, dir) && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		m.parents = append(m.parents, dir)
	}
	return m
}

// Candidates returns the paths that one may stand for, the most likely one first.
func (m *Move) Candidates(name string) []string {
	if !filepath.IsAbs(name) || m.from == m.to {
		return []string{name}
	}
	list, known := m.cache[name]
	if known {
		return list
	}
	isInHome := len(m.from.Home) > 1 && subpath.Within(name, m.from.Home)
	isOfSystem := !isInHome && !m.scope.Counts(name, 0) && topDir(name) != topDir(m.from.Dir)
	if relative, err := filepath.Rel(m.from.Dir, name); err == nil && !isOfSystem {
		list = append(list, filepath.Join(m.to.Dir, relative))
	}
	switch {
	case !isInHome:
		list = append(list, name)
	case m.scope.IsHidden(name): // programs find those through the home
		list = slices.Insert(list, 0, filepath.Join(m.to.Home, name[len(m.from.Home):]))
	default:
		list = append(list, filepath.Join(m.to.Home, name[len(m.from.Home):]))
	}
	for i := range list {
		list[i] = Relative(m.to.Dir, list[i])
	}
	list = slices.Compact(list)
	if len(m.cache) == maxCachedStamps {
		clear(m.cache)
	}
	m.cache[name] = list
	return list
}

func topDir(name string) string {
	top, _, _ := strings.Cut(strings.TrimPrefix(name, "/"), "/")
	return top
}

// Existing returns the candidates that exist. If none does, it returns the most likely one.
func (m *Move) Existing(name string) []string {
	all := m.Candidates(name)
	if len(all) == 1 {
		return all
	}
	if existing := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !exists(name) }); len(existing) > 0 {
		return existing
	}
	return all[:1]
}

// NoteFound must get all lists of accesses before any is translated.
func (m *Move) NoteFound(list []Access) {
	for _, a := range list {
		if filepath.IsAbs(a.Path) && a.Stamp.Kind != Absent {
			for _, name := range m.Candidates(a.Path) {
				m.found[name] = true
			}
		}
	}
}

// Accesses returns a list for the new place.
func (m *Move) Accesses(list []Access) (moved []Access) {
	for _, a := range list {
		switch {
		case !filepath.IsAbs(a.Path), a.IsTemporary():
			moved = append(moved, a)
		case a.Stamp.Kind == Absent:
			for _, a.Path = range slices.Concat(m.Candidates(a.Path), m.findInParents(a)) {
				moved = append(moved, a)
			}
		default:
			moved = m.appendExisting(moved, a)
		}
	}
	slices.SortStableFunc(moved, func(a, b Access) int { return strings.Compare(a.Path, b.Path) })
	return mergeAccesses(moved)
}

func (m *Move) appendExisting(list []Access, a Access) []Access {
	names := m.Existing(a.Path)
	if a.Use&InPath != 0 { // PATH shows which one it is
		if program := m.disk.LookPath(path.Base(a.Path)); slices.Contains(names, program) {
			names = []string{program}
		}
	}
	for _, a.Path = range names {
		list = append(list, a)
		a.Use = a.Use&^InPath | Optional // the original of a copy may be removed later
	}
	return list
}

// findInParents returns where else a task would now seek a name that it has sought in a parent of its directory.
func (m *Move) findInParents(a Access) (names []string) {
	parent := filepath.Dir(m.from.Dir)
	for !subpath.Within(a.Path, parent) && parent != filepath.Dir(parent) {
		parent = filepath.Dir(parent)
	}
	rest := strings.TrimPrefix(strings.TrimPrefix(a.Path, parent), "/")
	if a.IsWritten() || parent == "/" && strings.Contains(rest, "/") { // any absolute path is below the root
		return nil
	}
	for _, dir := range m.parents {
		if name := filepath.Join(dir, rest); !m.found[name] && !subpath.Within(m.to.Dir, name) {
			names = append(names, Relative(m.to.Dir, name))
		}
	}
	return names
}

// mergeAccesses leaves each path of a sorted list once. If two accesses disagree, the result differs from any file.
func mergeAccesses(list []Access) (merged []Access) {
	for _, a := range list {
		if len(merged) == 0 || merged[len(merged)-1].Path != a.Path {
			merged = append(merged, a)
			continue
		}
		last := &merged[len(merged)-1]
		if !last.Stamp.Equal(a.Stamp) {
			last.Stamp = Stamp{Kind: Unknown}
		}
		last.Use = (last.Use|a.Use)&^Optional | last.Use&a.Use&Optional
	}
	return merged
}

// Trace translates a trace, apart from its sets.
func (m *Move) Trace(t *Trace) {
	t.Accesses = m.Accesses(t.Accesses)
	var listings []Listing
	for _, l := range t.Listings {
		for _, l.Dir = range m.Existing(l.Dir) {
			if !slices.ContainsFunc(listings, func(other Listing) bool { return other.Dir == l.Dir && other.Names == l.Names }) {
				listings = append(listings, l)
			}
			l.Optional = true
		}
	}
	t.Listings = listings
}
