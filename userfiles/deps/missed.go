package deps

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
)

// maxViews bounds the different listings of a directory that are checked. The second shows that the first task's own item is missed too.
const maxViews = 2

// MissFinder finds the paths that tasks on copies have not found. It checks what their traces share once.
type MissFinder struct {
	// Names returns the sorted names in one of the user's directories.
	Names func(dir string) []string
	// Absent gets each path that a task has looked for in vain, and Unlisted each path of the user that a task has not seen in a listing.
	// Both report whether a task that asks for the path has an invalid result.
	Absent   func(path string) (isNeeded bool)
	Unlisted func(path string, l Listing, failed bool) (isNeeded bool)
	// Python, if it is set, finds the modules that tasks have asked for.
	Python *PythonCode

	sets    Sets
	checked map[SetID]string // the first needed path of each
	listed  map[viewKey]*view
}

// viewKey has what decides which names of a directory count.
type viewKey struct {
	dir, extensions         string
	python, failed, isEmpty bool
}

// view has what the listings of a directory have lacked.
type view struct {
	ids    []SetID
	first  string // of the needed paths
	needed wanted
}

// Add adds the trace of a task. It returns a needed path that the task has asked for, or "".
func (m *MissFinder) Add(t *Trace, failed bool) (needed string) {
	if m.sets == nil {
		m.sets, m.checked, m.listed = Sets{}, map[SetID]string{}, map[viewKey]*view{}
	}
	maps.Copy(m.sets, t.Sets)
	for _, call := range t.Calls {
		needed = cmp.Or(m.Add(call, failed), needed)
	}
	needed = cmp.Or(m.addAccesses(t.Accesses), needed)
	for _, id := range t.Shared {
		files, known := m.sets[id]
		if _, isChecked := m.checked[id]; known && !isChecked {
			m.checked[id] = m.addAccesses(files)
		}
		needed = cmp.Or(needed, m.checked[id])
	}
	for _, l := range t.Listings {
		seen, known := m.sets[l.Names]
		if !known {
			continue
		}
		if v := m.addListing(l, seen, failed); v.first != "" && needed == "" {
			needed = m.findAsked(t, l, v, len(seen) == 0)
		}
	}
	return needed
}

func (m *MissFinder) addAccesses(list []Access) (needed string) {
	for _, a := range list {
		if !a.IsWritten() && a.Stamp.Kind == Absent && m.Absent(a.Path) {
			needed = cmp.Or(needed, a.Path)
		}
	}
	return needed
}

func (m *MissFinder) addListing(l Listing, seen []Access, failed bool) *view {
	key := viewKey{l.Dir, strings.Join(l.Extensions, "/"), l.Python, failed, len(seen) == 0}
	if m.listed[key] == nil {
		m.listed[key] = &view{needed: wanted{}}
	}
	v := m.listed[key]
	if len(v.ids) == maxViews || slices.Contains(v.ids, l.Names) {
		return v
	}
	v.ids = append(v.ids, l.Names)
	for _, name := range m.Names(l.Dir) {
		_, wasSeen := SearchAccesses(seen, name)
		if p := path.Join(l.Dir, name); !wasSeen && name[0] != '.' && !isUnlisted(name) && m.Unlisted(p, l, failed) {
			v.first = cmp.Or(v.first, p)
			v.needed.add(p)
		}
	}
	return v
}

// findAsked returns a needed path that a listing has asked for. Many programs list a directory without a use for all of it, so that takes
// more: it was empty, the task has read a file of the same kind there, or its Python code names the file.
func (m *MissFinder) findAsked(t *Trace, l Listing, v *view, isEmpty bool) string {
	if isEmpty && !(l.Python && l.Dir == ".") {
		return v.first
	}
	for a := range t.All(m.sets) {
		ext := path.Ext(a.Path)
		isKind := ext != "" && a.Use&Opened != 0 && a.IsRead() && path.Dir(a.Path) == l.Dir && !(l.Python && IsModule(a.Path))
		if name := v.needed[wish{name: ext}]; isKind && name != "" {
			return name
		}
	}
	if m.Python == nil {
		return ""
	}
	return m.Python.find(v.needed, t, m.sets, nil)
}

// MissedError is the failure of a task that has asked for a file which the user has, and which has not travelled.
type MissedError struct{ Path string }

func (e *MissedError) Error() string {
	return fmt.Sprintf("it looked for %q, which you have but which did not travel", e.Path)
}

// Hint returns the remedy.
func (e *MissedError) Hint() string {
	return fmt.Sprintf("to send it, add -with %s; if tasks do not need it, add -ignore %[1]s", phrase.ShellQuote(e.Path))
}
