package deps

import (
	"path"
	"strings"

	"github.com/sheaf-run/agent/sheaf/toolpath"
)

// Caches and the system's directories change all the time, so their listings and missing files never count. A file that a task has read
// there does: it may be a model or a library.

// ReadUse returns what makes a file count that a task has opened, although its directory does not. It is 0 if nothing does. System files
// count only withSystem: the machine that compares them must be the one that has run the task.
func (s *Scope) ReadUse(name string, withSystem bool) Use {
	switch {
	case s.IsCached(name):
		return InEnvironment | Optional // an emptied cache is filled again with the same
	case !withSystem, isSharedLibrary(name), LongestAbove(name, toolpath.MachineState.Names()) > 0:
	case !s.Counts(name, 0) && s.isSystem(name) && s.Counts(name, Executed):
		return InEnvironment
	}
	return 0
}

// IsCached reports whether only a cache above it keeps a path from counting.
func (s *Scope) IsCached(name string) bool {
	if !strings.Contains(name, "cache/") || s.Counts(name, 0) || !s.Counts(name, Executed) {
		return false
	}
	absolute, root := s.locate(name)
	return s.longestHomeDir(absolute) <= root && !s.isSystem(name)
}

// isSystem reports whether a path is in a directory of the operating system, and neither Dir nor one of Roots leads there.
func (s *Scope) isSystem(name string) bool {
	name, root := s.locate(name)
	return LongestAbove(name, toolpath.System.Names()) > root
}

// isSharedLibrary reports whether the loader maps a file. Distributions patch those almost monthly, and keep their behaviour.
func isSharedLibrary(name string) bool {
	base := strings.TrimRight(path.Base(name), ".0123456789")
	isLibrary := strings.HasSuffix(base, ".so") && (strings.HasPrefix(base, "lib") || strings.HasPrefix(base, "ld-"))
	return isLibrary || strings.Contains(name, "/gconv/")
}
