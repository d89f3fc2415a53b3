package deps

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

const (
	// maxViews bounds the different listings of a directory that are checked. The second shows that the first task's item is missed too.
	maxViews = 2
	// maxMissed bounds the paths that are kept. A message names only a few.
	maxMissed = 1000
)

// Absence says why tasks do not have a path of the user.
type Absence uint8

// The absences.
const (
	// Intended is for paths that the user does not have either, or has excluded.
	Intended Absence = iota
	// OfTool is for version control and environments, which programs look for wherever they run. They fail no task.
	OfTool
	// InOut is for the user's own files in -o, which tasks must not depend on. They fail no task either.
	InOut
	// OfItem is for what belongs to the item of another task. A listing needs it only if the user's code has a glob for it.
	OfItem
	// Unsent is for all others.
	Unsent
)

// Behind is what has stayed on the user's machine.
type Behind struct {
	// Names returns the sorted names in one of the user's directories, and Absence judges a path that a task does not have.
	Names   func(dir string) []string
	Absence func(path string) Absence
	// Variables has those that the user has exported, and that tasks do not get.
	Variables []string
}

// Missed finds what tasks have asked for, and what has stayed behind. It checks what their traces share once.
type Missed struct {
	behind Behind
	scope  *Scope
	code   *ownCode
	python *PythonCode
	paths  map[string]bool // whether each makes the result of a task invalid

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
	first  string // of the unsent paths
	unsent wanted
	byGlob map[string]string // the first missed path that each matches

	isIncomplete bool // they have lacked an unsent path or an item
}

// NewMissed returns an empty Missed. Paths outside a scope are never missed. The traces of a job have none of the user's files, so it has
// no scope, and code has all its scripts. Otherwise that is the command.
func NewMissed(behind Behind, scope *Scope, code ...*scriptscan.Script) *Missed {
	var inline []string
	for _, script := range code {
		inline = append(inline, script.Text)
	}
	return &Missed{behind: behind, scope: scope, code: newOwnCode(scope, code), python: NewPythonCode(cmp.Or(scope, new(Scope)), inline),
		paths: map[string]bool{}, sets: Sets{}, checked: map[SetID]string{}, listed: map[viewKey]*view{}}
}

// Add adds the trace of a task with some items, before its files are moved into place. It returns a [MissedError] if the task has asked for
// something that it needs. t may be nil.
func (m *Missed) Add(t *Trace, failed bool, items ...string) error {
	if t == nil {
		return nil
	}
	if needed := m.findPath(t, failed); needed != "" {
		m.paths[needed] = true
		return &MissedError{Path: needed}
	}
	if len(m.behind.Variables) == 0 {
		return nil
	}
	for _, name := range scriptscan.ReadVariables(m.code.scripts(t, m.sets, items), m.behind.Variables) {
		if !m.code.isSetByFile(t, m.sets, name) {
			return &MissedError{Variable: name}
		}
	}
	return nil
}

// Paths returns the sorted paths that tasks have looked for, and those of them that they need.
func (m *Missed) Paths() (all, needed []string) {
	all = slices.Sorted(maps.Keys(m.paths))
	return all, slices.DeleteFunc(slices.Clone(all), func(p string) bool { return !m.paths[p] })
}

func (m *Missed) note(p string, isNeeded bool) {
	if len(m.paths) < maxMissed {
		m.paths[p] = m.paths[p] || isNeeded
	}
}

func (m *Missed) absence(p string) Absence {
	if path.IsAbs(p) || m.scope != nil && !m.scope.Counts(p, 0) { // no flag sends files to an absolute path
		return Intended
	}
	return m.behind.Absence(p)
}

func (m *Missed) findPath(t *Trace, failed bool) (needed string) {
	maps.Copy(m.sets, t.Sets)
	for _, call := range t.Calls {
		needed = cmp.Or(needed, m.findPath(call, failed))
	}
	needed = cmp.Or(needed, m.addLookups(t.Accesses))
	for _, id := range t.Shared {
		files, known := m.sets[id]
		if _, isChecked := m.checked[id]; known && !isChecked {
			m.checked[id] = m.addLookups(files)
		}
		needed = cmp.Or(needed, m.checked[id])
	}
	scripts := sync.OnceValue(func() []*scriptscan.Script { return m.code.scripts(t, m.sets, nil) })
	for _, l := range t.Listings {
		seen, known := m.sets[l.Names]
		if !known || path.IsAbs(l.Dir) {
			continue
		}
		isForModules := l.Python && !slices.ContainsFunc(scripts(), func(s *scriptscan.Script) bool { return s.Listings().HasCall })
		if isForModules {
			l.Extensions = nil
		}
		if v := m.addListing(l, seen, failed); needed == "" && v.isIncomplete {
			needed = cmp.Or(m.findAsked(t, l, v, len(seen) == 0, isForModules), m.findGlobbed(scripts(), l, v))
		}
	}
	return needed
}

// addLookups adds the paths that a task has asked for by name.
func (m *Missed) addLookups(list []Access) (needed string) {
	for _, a := range list {
		if a.IsWritten() || a.Stamp.Kind != Absent {
			continue
		}
		if why := m.absence(a.Path); why != Intended {
			m.note(a.Path, why >= OfItem)
			if why >= OfItem {
				needed = cmp.Or(needed, a.Path)
			}
		}
	}
	return needed
}

// unlisted returns the paths of the user that a listing has not shown.
func (m *Missed) unlisted(dir string, seen []Access) (paths []string) {
	for _, name := range m.behind.Names(dir) {
		if _, wasSeen := SearchAccesses(seen, name); !wasSeen && name[0] != '.' && !isUnlisted(name) {
			paths = append(paths, path.Join(dir, name))
		}
	}
	return paths
}

// addListing notes what a task has not seen in a directory. Python lists the directories of its modules at every start, so there only the
// kinds of file count that the task has read, and modules if it has failed.
func (m *Missed) addListing(l Listing, seen []Access, failed bool) *view {
	key := viewKey{l.Dir, strings.Join(l.Extensions, "/"), l.Python, failed, len(seen) == 0}
	if m.listed[key] == nil {
		m.listed[key] = &view{unsent: wanted{}, byGlob: map[string]string{}}
	}
	v := m.listed[key]
	if len(v.ids) == maxViews || slices.Contains(v.ids, l.Names) {
		return v
	}
	v.ids = append(v.ids, l.Names)
	maps.DeleteFunc(v.byGlob, func(_, p string) bool { return p == "" })
	for _, p := range m.unlisted(l.Dir, seen) {
		why := m.absence(p)
		v.isIncomplete = v.isIncomplete || why >= OfItem
		if why == Unsent {
			v.first = cmp.Or(v.first, p)
			v.unsent.add(p)
		}
		isOfInterest := why == Unsent && (slices.Contains(l.Extensions, path.Ext(p)) || l.Python && failed && m.isImportable(p))
		if why >= InOut && !l.Python || isOfInterest {
			m.note(p, false)
		}
	}
	return v
}

func (m *Missed) isImportable(p string) bool {
	return IsModule(p) || slices.Contains(m.behind.Names(p), "__init__.py")
}

// findAsked returns an unsent path that a listing has asked for. Many programs list a directory without a use for all of it, so that takes
// more: it was empty, the task has read a file of the same kind there, or its Python code names the file.
// isForModules means that no code of the user has listed it, but only Python's imports.
func (m *Missed) findAsked(t *Trace, l Listing, v *view, isEmpty, isForModules bool) string {
	if v.first == "" || isEmpty && !(l.Python && l.Dir == ".") {
		return v.first
	}
	for a := range t.All(m.sets) {
		ext := path.Ext(a.Path)
		isKind := ext != "" && a.Use&Opened != 0 && a.IsRead() && path.Dir(a.Path) == l.Dir && !(l.Python && IsModule(a.Path))
		if name := v.unsent[wish{name: ext}]; isKind && name != "" && !isForModules {
			return name
		}
	}
	return m.python.find(v.unsent, t, m.sets, nil)
}

// findGlobbed returns a path that a listing has not shown, and that a glob in the task's code matches. Where Python lists for modules too,
// only a glob counts that is known to be for that directory.
func (m *Missed) findGlobbed(scripts []*scriptscan.Script, l Listing, v *view) string {
	for _, script := range scripts {
		globs, anyDir := script.Listings().Globs, "**/"
		if l.Python {
			globs, anyDir = script.Listings().Called, ""
		}
		for _, glob := range globs {
			if _, known := v.byGlob[glob]; !known {
				v.byGlob[glob] = m.match(anyDir+glob, l.Dir, v)
			}
			if p := v.byGlob[glob]; p != "" {
				return p
			}
		}
	}
	return ""
}

func (m *Missed) match(glob, dir string, v *view) string {
	for _, id := range v.ids {
		for _, p := range m.unlisted(dir, m.sets[id]) {
			if doublestar.MatchUnvalidated(glob, p) && m.absence(p) >= OfItem {
				return p
			}
		}
	}
	return ""
}

// MissedError is the failure of a task that has asked for a file or a variable which the user has, and which has not travelled.
type MissedError struct{ Path, Variable string }

func (e *MissedError) Error() string {
	if e.Variable != "" {
		return fmt.Sprintf("its code reads $%s, which you have set but which did not travel", e.Variable)
	}
	return fmt.Sprintf("it looked for %q, which you have but which did not travel", e.Path)
}

// Hint returns the remedy.
func (e *MissedError) Hint() string {
	if e.Variable != "" {
		return VariablesHint(e.Variable)
	}
	return fmt.Sprintf("to send it, add -with %s; if tasks do not need it, add -ignore %[1]s", phrase.ShellQuote(e.Path))
}

// VariablesHint returns the remedy for variables that stay behind.
func VariablesHint(names ...string) string {
	return fmt.Sprintf("to send your value, add -env %s; to let tasks have their own, write env -u %s before the command",
		strings.Join(names, " -env "), strings.Join(names, " -u "))
}
