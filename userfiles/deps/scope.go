package deps

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/sheaf/toolpath"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

const sharedMemory = "/dev/shm"

var temporaryDirs = []string{"/tmp", "/var/tmp", sharedMemory}

// pythonPackages matches the directories of installed packages, and of the standard library that has them.
var pythonPackages = lazy.Regexp(`(^|/)(site-packages|dist-packages|lib(64)?/python3\.\d+t?)(/|$)`)

// Scope decides which paths count. Its paths are absolute and have no links.
type Scope struct {
	Dir  string // the working directory; without one, relative paths do not count
	Home string
	Temp string // $TMPDIR, or ""
	// Roots count even within an ignored directory, like Dir. They are the paths that the command names, and active environments.
	Roots []string
	// Own has Sheaf's own files and directories.
	Own []string
	// Ignore has the user's globs, in the form of [Access.Path]. They also ignore what is below a match.
	Ignore []string
	// SkipsSystemPrograms leaves out the content of the operating system's programs too. PATH must still find them.
	SkipsSystemPrograms bool
}

// Counts reports whether a path in the form of [Access.Path] is compared.
func (s *Scope) Counts(name string, use Use) bool {
	if s.IsIgnored(name) || s.Dir == "" && !filepath.IsAbs(name) {
		return false
	}
	name, root := s.locate(name)
	if LongestAbove(name, s.Own) > 0 {
		return false
	}
	if use&InEnvironment != 0 {
		return true
	}
	root = max(root, LongestAbove(name, toolpath.Exception.Names()))
	if LongestAbove(name, toolpath.Machine.Names()) > root {
		return false
	}
	isProgram, start := use&Executed != 0, root
	for element := range strings.SplitSeq(name[root:], "/") {
		parent, isDir := name[:max(start-1, 0)], start+len(element) < len(name)
		start += len(element) + 1
		switch {
		case element == "", isDir && workdir.IsAside(element): // those files are the user's
		case matchesAny(element, toolpath.Anywhere.Names()), isDir && !isProgram && matchesAny(element, toolpath.CacheDir.Names()):
			return false
		case (parent == s.Temp || slices.Contains(temporaryDirs, parent)) && matchesAny(element, toolpath.Temporary.Names()):
			return false
		}
	}
	return isProgram || max(LongestAbove(name, toolpath.System.Names()), s.longestHomeDir(name)) <= root
}

// locate returns a path as an absolute one, and the length of the deepest of Dir and Roots that has it.
func (s *Scope) locate(name string) (absolute string, root int) {
	if !filepath.IsAbs(name) {
		name = path.Join(s.Dir, name)
	}
	return name, max(LongestAbove(name, s.Roots), LongestAbove(name, []string{s.Dir}))
}

func matchesAny(name string, patterns []string) bool {
	for _, pattern := range patterns {
		if pattern[0] != name[0] { // none begins with *
			continue
		}
		prefix, suffix, hasStar := strings.Cut(pattern, "*")
		if rest, found := strings.CutPrefix(name, prefix); found && strings.HasSuffix(rest, suffix) && (hasStar || rest == "") {
			return true
		}
	}
	return false
}

// omits reports whether what is at a path does not count because of its kind: a socket, a FIFO, a device, or the directory of a cache.
func (s *Scope) omits(name string, stamp Stamp) bool {
	return stamp.Kind == Special || stamp.Kind == Dir && s.isCache(name)
}

// isCache reports whether a directory at a path is an ignored cache.
func (s *Scope) isCache(name string) bool {
	return matchesAny(path.Base(name), toolpath.CacheDir.Names()) && !s.Counts(name+"/any", 0)
}

// IsHidden reports whether a path is a program's own state: it is in a cache, or in or below ~/.NAME, and neither Dir nor one of Roots
// leads there.
func (s *Scope) IsHidden(name string) bool {
	absolute, root := s.locate(name)
	return s.Home != "" && root <= len(s.Home) && strings.HasPrefix(absolute, strings.TrimSuffix(s.Home, "/")+"/.") || s.IsCached(name)
}

// IsWorthWarning reports whether the user should know that tasks share a file. A program's own state is not.
func (s *Scope) IsWorthWarning(name string) bool {
	return s.Counts(name, 0) && !s.IsHidden(name) && !s.isSharedMemory(name)
}

// isSharedMemory is like IsHidden for /dev/shm.
func (s *Scope) isSharedMemory(name string) bool {
	name, root := s.locate(name)
	return root < len(sharedMemory) && subpath.Within(name, sharedMemory)
}

// isUnlisted reports whether listings omit a name.
func isUnlisted(name string) bool {
	return IsNoise(name) || matchesGlob(name, toolpath.Unlisted.Names())
}

// IsNoise reports whether a name is that of an editor's swap or lock file, or of the Finder's settings.
func IsNoise(name string) bool { return matchesGlob(name, toolpath.Noise.Names()) }

func matchesGlob(name string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := path.Match(pattern, name) // the patterns are valid
		return matches
	})
}

// maxRoots bounds the roots of a scope, which travel with each task.
const maxRoots = 64

// AddRoot makes a file or directory that a command names count in full, wherever it is. It may be an output that is missing.
func (s *Scope) AddRoot(name string) {
	countsInFull := s.Counts(path.Join(name, "any"), 0) && !s.IsHidden(name) && !s.isSharedMemory(name)
	if countsInFull || len(s.Roots) == maxRoots || slices.Contains(s.Roots, name) || IsVirtual(name) {
		return
	}
	if info, err := os.Stat(name); err != nil || KindOf(info.Mode()) != Special {
		s.Roots = append(s.Roots, name)
	}
}

// IsVirtual reports whether an absolute path describes the machine's state, and is no stored file.
func IsVirtual(name string) bool {
	return subpath.Within(name, "/proc") || subpath.Within(name, "/sys") || name == "/dev"
}

// CountsListing reports whether the names in a directory are compared.
func (s *Scope) CountsListing(dir string) bool {
	isOfAllPrograms := dir == sharedMemory && s.isSharedMemory(dir)
	return s.Counts(dir, 0) && !s.isCache(dir) && !isOfAllPrograms && (IsPackageDir(dir) || !pythonPackages.MatchString(dir))
}

// IsPackageDir reports whether Python's installers add packages to a directory.
func IsPackageDir(dir string) bool {
	return path.Base(dir) == "site-packages" || path.Base(dir) == "dist-packages"
}

// IsIgnored reports whether one of the user's globs matches a path or a directory above it.
func (s *Scope) IsIgnored(name string) bool {
	for _, glob := range s.Ignore {
		if doublestar.MatchUnvalidated(glob, name) || doublestar.MatchUnvalidated(glob+"/**", name) {
			return true
		}
	}
	return false
}

// LongestAbove returns the length of the longest of some directories that has a path, or 0.
func LongestAbove(name string, dirs []string) (length int) {
	for _, dir := range dirs {
		if len(dir) > length && subpath.Within(name, dir) {
			length = len(dir)
		}
	}
	return length
}

func (s *Scope) longestHomeDir(name string) int {
	if s.Home == "" || len(name) <= len(s.Home) || !subpath.Within(name, s.Home) {
		return 0
	}
	rest := strings.TrimPrefix(name[len(s.Home):], "/")
	if length := LongestAbove(rest, toolpath.Credential.Names()); length > 0 {
		return len(name) - len(rest) + length
	}
	return 0
}
