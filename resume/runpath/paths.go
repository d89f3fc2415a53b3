// Package runpath knows the paths of a command of `agent run`: its directories, its items, and which of the user's files count.
package runpath

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf/toolpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// resultsFile is the table that a run writes to -o.
const resultsFile = "results.csv"

// Paths knows the directories of a command. The journal's own entries have paths as the user spelled them (clean), and traces have them
// without links (Resolve).
type Paths struct {
	*deps.Resolver
	Scope *deps.Scope
	Cwd   string   // as the shell spells it
	Out   string   // -o, or ""
	items []uint64 // sorted hashes of the clean paths of the present items
}

// NewScope returns the scope of a command in the working directory, with the globs of -ignore.
func NewScope(ignore []string) *deps.Scope {
	cwd, _ := os.Getwd()        // without it, relative paths stay relative
	home, _ := os.UserHomeDir() // without it, there are no caches or credentials to ignore
	scope := &deps.Scope{Dir: RealPath(cwd), Home: RealPath(home), Temp: RealPath(os.Getenv("TMPDIR"))}
	resolver := deps.NewResolver(scope.Dir)
	for _, glob := range ignore {
		if rest, found := strings.CutPrefix(glob, "~/"); found { // it was quoted
			glob = home + "/" + rest
		}
		dir, pattern := doublestar.SplitPattern(strings.TrimSuffix(filepath.ToSlash(glob), "/"))
		scope.Ignore = append(scope.Ignore, strings.TrimPrefix(EscapeGlob(resolver.ResolveDir(dir))+"/"+pattern, "./"))
	}
	for _, stream := range []string{"/proc/self/fd/1", "/proc/self/fd/2"} {
		if target, _ := os.Readlink(stream); filepath.IsAbs(target) {
			scope.Own = append(scope.Own, target)
		}
	}
	return scope
}

// EscapeGlob returns a glob that matches only a path.
func EscapeGlob(path string) string { return globEscaper.Replace(path) }

var globEscaper = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, "{", `\{`)

// New returns the directories of a command whose state is in a directory. outDir is -o, or "".
func New(ignore []string, outDir, stateDir string) *Paths {
	p := &Paths{Scope: NewScope(ignore)}
	p.Resolver = deps.NewResolver(p.Scope.Dir)
	p.Cwd, _ = os.Getwd() // without it, absolute paths stay absolute
	p.AddOwn(filepath.Dir(filepath.Dir(stateDir)))
	if outDir != "" {
		p.Out = p.Clean(outDir)
		p.AddOwn(filepath.Join(p.Out, resultsFile))
		p.AddRoot(p.Out)
	}
	for _, variable := range []string{"VIRTUAL_ENV", "CONDA_PREFIX"} {
		if dir := os.Getenv(variable); dir != "" {
			p.AddRoot(dir)
		}
	}
	return p
}

// Absolute returns a path without links.
func (p *Paths) Absolute(path string) string {
	path = p.ResolveDir(path)
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(p.Scope.Dir, path)
}

// AddOwn adds a path of Sheaf's own, which never counts.
func (p *Paths) AddOwn(path string) { p.Scope.Own = append(p.Scope.Own, p.Absolute(path)) }

// AddRoot adds a path that counts wherever it is.
func (p *Paths) AddRoot(path string) { p.Scope.AddRoot(p.Absolute(path)) }

// MayLeave reports whether a path may lead out of the working directory, or to a hidden file if that is the home.
func MayLeave(path string) bool {
	return filepath.IsAbs(path) || strings.HasPrefix(strings.TrimPrefix(path, "./"), ".")
}

// SetItems notes the items, if they are files.
func (p *Paths) SetItems(count int, path func(item int) string) {
	p.items = make([]uint64, count)
	previous := "."
	for i := range p.items {
		name := p.Clean(path(i))
		p.items[i] = xxh3.HashString(name)
		if MayLeave(name) && filepath.Dir(name) != previous {
			previous = filepath.Dir(name)
			p.AddRoot(previous)
		}
	}
	slices.Sort(p.items)
}

// Clean returns the shortest form of a path, relative if it is below the working directory.
func (p *Paths) Clean(path string) string {
	path = hostpath.Clean(path)
	if path == p.Cwd {
		return "."
	}
	rest, hasPrefix := strings.CutPrefix(path, p.Cwd)
	if hasPrefix && p.Cwd != "" && os.IsPathSeparator(rest[0]) {
		return rest[1:]
	}
	return path
}

// IsItem reports whether a clean path is that of a present item.
func (p *Paths) IsItem(path string) bool {
	_, found := slices.BinarySearch(p.items, xxh3.HashString(path))
	return found
}

// IsOut reports whether a clean path is -o or is below it. If -o is the working directory, only that is.
func (p *Paths) IsOut(path string) bool { return p.Out != "" && IsWithin(path, p.Out) }

// OutputPath returns the path of a file that came through {out}.
func (p *Paths) OutputPath(name string) string { return filepath.Join(cmp.Or(p.Out, "."), name) }

// IsIgnored reports whether -ignore matches a path as the user spelled it.
func (p *Paths) IsIgnored(path string) bool {
	return len(p.Scope.Ignore) > 0 && p.Scope.IsIgnored(p.Resolve(path))
}

// IsExcluded reports whether a clean path does not count as a part of the directory that it is in.
func (p *Paths) IsExcluded(path string) bool {
	return IsHiddenOrPackage(filepath.Base(path)) || p.IsItem(path) || p.IsOut(path) || p.IsIgnored(path)
}

// IsHiddenOrPackage reports whether a walk of the user's files leaves out a name.
func IsHiddenOrPackage(name string) bool { return name[0] == '.' || toolpath.NoScripts.Has(name) }

// IsListable reports whether a path can be an input as a whole, unlike the directories around the project and those of the system.
func (p *Paths) IsListable(path string) bool {
	abs, err := hostpath.Abs(path)
	return err == nil && !IsWithin(p.Cwd, abs) && !IsCommon(abs)
}

// LeavesOut reports whether an output is behind a link that leaves -o.
func (p *Paths) LeavesOut(name string) bool {
	dir := filepath.Dir(name)
	return dir != "." && !IsWithin(p.Absolute(p.OutputPath(dir)), p.Absolute(p.OutputPath(".")))
}
