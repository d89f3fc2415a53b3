package deps

import (
	"maps"
	"path"
	"slices"
	"strings"
)

// maxViews bounds the different listings of a directory that are checked. The second shows that the first task's own item is missed too.
const maxViews = 2

// MissFinder finds the paths that tasks on copies have not found. It checks what their traces share once.
type MissFinder struct {
	// Names returns the sorted names in one of the user's directories.
	Names func(dir string) []string
	// Absent gets each path that a task has looked for in vain.
	Absent func(path string)
	// Unlisted gets each path of the user that a task has not seen in a listing.
	Unlisted func(path string, l Listing, failed bool)

	sets    Sets
	checked map[SetID]bool
	listed  map[viewKey][]SetID
}

// viewKey has what decides which names of a directory count.
type viewKey struct {
	dir, extensions string
	python, failed  bool
}

// Add adds the trace of a task.
func (m *MissFinder) Add(t *Trace, failed bool) {
	if m.sets == nil {
		m.sets, m.checked, m.listed = Sets{}, map[SetID]bool{}, map[viewKey][]SetID{}
	}
	maps.Copy(m.sets, t.Sets)
	for _, call := range t.Calls {
		m.Add(call, failed)
	}
	m.addAccesses(t.Accesses)
	for _, id := range t.Shared {
		if files, known := m.sets[id]; known && !m.checked[id] {
			m.checked[id] = true
			m.addAccesses(files)
		}
	}
	for _, l := range t.Listings {
		key := viewKey{l.Dir, strings.Join(l.Extensions, "/"), l.Python, failed}
		if seen, known := m.sets[l.Names]; known && len(m.listed[key]) < maxViews && !slices.Contains(m.listed[key], l.Names) {
			m.listed[key] = append(m.listed[key], l.Names)
			m.addListing(l, seen, failed)
		}
	}
}

func (m *MissFinder) addAccesses(list []Access) {
	for _, a := range list {
		if !a.IsWritten() && a.Stamp.Kind == Absent {
			m.Absent(a.Path)
		}
	}
}

func (m *MissFinder) addListing(l Listing, seen []Access, failed bool) {
	for _, name := range m.Names(l.Dir) {
		_, wasSeen := SearchAccesses(seen, name)
		if !wasSeen && name[0] != '.' && !isUnlisted(name) {
			m.Unlisted(path.Join(l.Dir, name), l, failed)
		}
	}
}
