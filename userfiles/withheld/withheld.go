// Package withheld tells a command on the host of -via what the user has kept back, so that it can fail a task that asks for it.
package withheld

import (
	"os"
	"path"
	"strings"

	"github.com/sheaf-run/agent/userfiles/deps"
)

const (
	// Variable has the path of the list for a command on the host. Each entry is a path relative to the working directory, and a NUL.
	Variable = "SHEAF_VIA_WITHHELD"
	// NamesVariable has the names of the user's variables that were not sent, with spaces between them.
	NamesVariable = "SHEAF_VIA_VARIABLES"
)

// List has such paths.
type List []string

// Encode returns the content of the file.
func (l List) Encode() []byte { return []byte(strings.Join(l, "\x00") + "\x00") }

// Set is all that was kept back.
type Set struct {
	Paths     List
	Variables []string
}

// Take returns the set of this process. Tasks do not inherit it.
func Take() (s Set, err error) {
	file, names := os.Getenv(Variable), os.Getenv(NamesVariable)
	_, _ = os.Unsetenv(Variable), os.Unsetenv(NamesVariable) // the names are valid
	var data []byte
	if file != "" {
		data, err = os.ReadFile(file)
	}
	return Set{strings.FieldsFunc(string(data), func(r rune) bool { return r == 0 }), strings.Fields(names)}, err
}

// Behind returns the paths that this machine lacks, with the directories that it lacks too.
func (l List) Behind() deps.Behind {
	paths, names := map[string]deps.Absence{}, map[string][]string{}
	for _, p := range l {
		for ; p != path.Dir(p) && paths[p] == deps.Intended; p = path.Dir(p) {
			if _, err := os.Lstat(p); err == nil {
				break
			}
			paths[p], names[path.Dir(p)] = deps.Unsent, append(names[path.Dir(p)], path.Base(p))
		}
	}
	return deps.Behind{Names: func(dir string) []string { return names[dir] }, Absence: func(p string) deps.Absence { return paths[p] }}
}
