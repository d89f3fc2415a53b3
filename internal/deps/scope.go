package deps

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/sheaf-run/agent/internal/workdir"
)

// The table of ignored paths.
var (
	virtualDirs = []string{"/proc", "/sys", "/dev", "/run"}
	// systemDirs do not count, except for the programs that tasks execute.
	systemDirs = []string{"/usr", "/bin", "/sbin", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/var/cache"}
	// homeDirs are caches and credentials.
	homeDirs = []string{".cache", ".ssh", ".aws", ".netrc", ".config/gcloud", ".kube"}
	// ignoredNames begin the names that count in no directory: Python's caches, Kerberos caches, and Sheaf's staging.
	ignoredNames = []string{"__pycache__", "krb5cc_", workdir.ReservedPrefix}
)

// pythonPackages matches the directories of installed packages, and of the standard library that has them.
var pythonPackages = regexp.MustCompile(`(^|/)(site-packages|dist-packages|lib(64)?/python3\.\d+t?)(/|$)`)

const localDir = "/usr/local"

// Scope decides which paths count. Its paths are absolute and have no links.
type Scope struct {
	Dir  string // the working directory; without one, relative paths do not count
	Home string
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
	if s.IsIgnored(name) {
		return false
	}
	if !filepath.IsAbs(name) {
		if s.Dir == "" {
			return false
		}
		name = path.Join(s.Dir, name)
	}
	isAbove := func(dir string) bool { return IsBelow(name, dir) }
	if slices.ContainsFunc(s.Own, isAbove) {
		return false
	}
	root := max(longestAbove(name, s.Roots), longestAbove(name, []string{s.Dir, localDir}))
	for element := range strings.SplitSeq(name[root:], "/") {
		if slices.ContainsFunc(ignoredNames, func(prefix string) bool { return strings.HasPrefix(element, prefix) }) {
			return false
		}
	}
	if longestAbove(name, virtualDirs) > root {
		return false
	}
	return use&Executed != 0 || max(longestAbove(name, systemDirs), s.longestHomeDir(name)) <= root
}

// maxRoots bounds the roots of a scope, which travel with each task.
const maxRoots = 64

// AddRoot makes a file or directory that a command names count, wherever it is.
func (s *Scope) AddRoot(name string) {
	if s.Counts(path.Join(name, "any"), 0) || len(s.Roots) == maxRoots || slices.Contains(s.Roots, name) {
		return
	}
	if info, err := os.Stat(name); err == nil && !IsVirtual(name) && (info.IsDir() || info.Mode().IsRegular()) {
		s.Roots = append(s.Roots, name)
	}
}

// IsVirtual reports whether an absolute path describes the machine's state, and is no stored file.
func IsVirtual(name string) bool {
	return IsBelow(name, "/proc") || IsBelow(name, "/sys") || name == "/dev"
}

// CountsListing reports whether the names in a directory are compared.
func (s *Scope) CountsListing(dir string) bool {
	return s.Counts(dir, 0) && !pythonPackages.MatchString(dir)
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

// longestAbove returns the length of the longest of some directories that has a path, or 0.
func longestAbove(name string, dirs []string) (length int) {
	for _, dir := range dirs {
		if len(dir) > length && IsBelow(name, dir) {
			length = len(dir)
		}
	}
	return length
}

func (s *Scope) longestHomeDir(name string) int {
	if s.Home == "" || len(name) <= len(s.Home) || !IsBelow(name, s.Home) {
		return 0
	}
	rest := strings.TrimPrefix(name[len(s.Home):], "/")
	if length := longestAbove(rest, homeDirs); length > 0 {
		return len(name) - len(rest) + length
	}
	return 0
}
