// Package withheld tells a command on the host of -via which files the user has kept back, so that it can fail a task that looks for one.
package withheld

import (
	"os"
	"path"
	"strings"

	"github.com/sheaf-run/agent/userfiles/deps"
)

// Variable has the path of the list for a command on the host. Each entry is a path relative to the working directory, and a NUL.
const Variable = "SHEAF_VIA_WITHHELD"

// List has such paths.
type List []string

// Encode returns the content of the file.
func (l List) Encode() []byte { return []byte(strings.Join(l, "\x00") + "\x00") }

// Take returns the list of this process, or nil if it has none. Tasks do not inherit it.
func Take() (List, error) {
	file := os.Getenv(Variable)
	if file == "" {
		return nil, nil
	}
	_ = os.Unsetenv(Variable) // the name is valid
	data, err := os.ReadFile(file)
	return strings.FieldsFunc(string(data), func(r rune) bool { return r == 0 }), err
}

// Finder finds the tasks that have looked for a path of a list. A nil value finds none.
type Finder struct{ misses deps.MissFinder }

// NewFinder returns nil for an empty list. Paths outside the scope are not needed. command may have Python code.
func (l List) NewFinder(scope *deps.Scope, command []string) *Finder {
	if len(l) == 0 {
		return nil
	}
	paths, names := map[string]bool{}, map[string][]string{}
	for _, p := range l {
		for ; p != path.Dir(p) && !paths[p] && scope.Counts(p, 0); p = path.Dir(p) {
			if _, err := os.Lstat(p); err == nil {
				break
			}
			paths[p], names[path.Dir(p)] = true, append(names[path.Dir(p)], path.Base(p))
		}
	}
	return &Finder{deps.MissFinder{
		Names:    func(dir string) []string { return names[dir] },
		Absent:   func(p string) bool { return paths[p] },
		Unlisted: func(string, deps.Listing, bool) bool { return true },
		Python:   deps.NewPythonCode(scope, command),
	}}
}

// Check returns a [deps.MissedError] if a task has looked for one. t may be nil.
func (f *Finder) Check(t *deps.Trace) error {
	if f == nil || t == nil {
		return nil
	}
	if needed := f.misses.Add(t, false); needed != "" {
		return &deps.MissedError{Path: needed}
	}
	return nil
}
