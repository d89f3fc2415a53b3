package deps

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/toolpath"
)

// OwnFiles tells the user's own files from those of the system, of caches, of hidden directories in the home, and of installed
// environments. What an own file names is what the user means; libraries name nearly everything.
type OwnFiles struct {
	scope        *Scope
	environments map[string]bool // whether each directory is in one
}

// NewOwnFiles returns the own files of a scope.
func NewOwnFiles(scope *Scope) *OwnFiles {
	return &OwnFiles{scope: scope, environments: map[string]bool{}}
}

// Has reports whether a path in the form of [Access.Path] is an own file.
func (o *OwnFiles) Has(name string) bool {
	s := o.scope
	if !s.Counts(name, 0) || s.isSystem(name) || s.IsHidden(name) || pythonPackages.MatchString(name) {
		return false
	}
	if slices.ContainsFunc(strings.Split(name, "/"), toolpath.NoScripts.Has) {
		return false
	}
	name, _ = s.locate(name)
	return !o.isInEnvironment(path.Dir(name))
}

func (o *OwnFiles) isInEnvironment(dir string) bool {
	if dir == path.Dir(dir) || dir == o.scope.Dir {
		return false
	}
	found, known := o.environments[dir]
	if !known {
		found = o.isInEnvironment(path.Dir(dir)) || slices.ContainsFunc(toolpath.EnvironmentMarker.Names(), func(marker string) bool {
			_, err := os.Lstat(dir + "/" + marker)
			return err == nil
		})
		o.environments[dir] = found
	}
	return found
}

// IsRead reports whether a task may have used the content of a file. Python only probes a module whose bytecode is cached.
func (a Access) IsRead() bool {
	return a.Stamp.Kind.IsFile() && !a.IsWritten() && (a.Use&(Opened|Executed) != 0 || IsModule(a.Path))
}
