package journal

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/bmatcuk/doublestar/v4"
	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/internal/hostpath"
)

// resultsFile is the table that a run writes to -o.
const resultsFile = "results.csv"

// packageDirs hold installed packages and caches.
var packageDirs = []string{"node_modules", "__pycache__", "site-packages"}

// paths knows the directories of a command. The journal's own entries have paths as the user spelled them (clean), and traces have them
// without links (Resolve).
type paths struct {
	*deps.Resolver
	scope *deps.Scope
	cwd   string   // as the shell spells it
	out   string   // -o, or ""
	items []uint64 // sorted hashes of the clean paths of the present items
}

// NewScope returns the scope of a command in the working directory, with the globs of -ignore.
func NewScope(ignore []string) *deps.Scope {
	cwd, _ := os.Getwd()        // without it, relative paths stay relative
	home, _ := os.UserHomeDir() // without it, there are no caches or credentials to ignore
	scope := &deps.Scope{Dir: realPath(cwd), Home: realPath(home)}
	resolver := deps.NewResolver(scope.Dir)
	for _, glob := range ignore {
		if rest, found := strings.CutPrefix(glob, "~/"); found { // it was quoted
			glob = home + "/" + rest
		}
		dir, pattern := doublestar.SplitPattern(strings.TrimSuffix(filepath.ToSlash(glob), "/"))
		scope.Ignore = append(scope.Ignore, strings.TrimPrefix(escapeGlob.Replace(resolver.ResolveDir(dir))+"/"+pattern, "./"))
	}
	for _, stream := range []string{"/proc/self/fd/1", "/proc/self/fd/2"} {
		if target, _ := os.Readlink(stream); filepath.IsAbs(target) {
			scope.Own = append(scope.Own, target)
		}
	}
	return scope
}

var escapeGlob = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, "{", `\{`)

func realPath(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil && path != "" {
		return resolved
	}
	return path
}

// newPaths returns the directories of a command whose state is in a directory.
func newPaths(c Command, stateDir string) *paths {
	p := &paths{scope: NewScope(c.Ignore)}
	p.Resolver = deps.NewResolver(p.scope.Dir)
	p.cwd, _ = os.Getwd() // without it, absolute paths stay absolute
	p.addOwn(filepath.Dir(filepath.Dir(stateDir)))
	if c.OutDir != "" {
		p.out = p.clean(c.OutDir)
		p.addOwn(filepath.Join(p.out, resultsFile))
	}
	for _, variable := range []string{"VIRTUAL_ENV", "CONDA_PREFIX"} {
		if dir := os.Getenv(variable); dir != "" {
			p.addRoot(dir)
		}
	}
	return p
}

// absolute returns a path without links.
func (p *paths) absolute(path string) string {
	path = p.ResolveDir(path)
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(p.scope.Dir, path)
}

func (p *paths) addOwn(path string) { p.scope.Own = append(p.scope.Own, p.absolute(path)) }

func (p *paths) addRoot(path string) { p.scope.AddRoot(p.absolute(path)) }

// setItems notes the items of a plan.
func (p *paths) setItems(plan Plan) {
	if !plan.Files {
		return
	}
	p.items = make([]uint64, plan.Items)
	previous := "."
	for i := range p.items {
		name := p.clean(plan.Name(i))
		p.items[i] = xxh3.HashString(name)
		if !filepath.IsLocal(name) && filepath.Dir(name) != previous {
			previous = filepath.Dir(name)
			p.addRoot(previous)
		}
	}
	slices.Sort(p.items)
}

// clean returns the shortest form of a path, relative if it is below the working directory.
func (p *paths) clean(path string) string {
	path = hostpath.Clean(path)
	if path == p.cwd {
		return "."
	}
	rest, hasPrefix := strings.CutPrefix(path, p.cwd)
	if hasPrefix && p.cwd != "" && os.IsPathSeparator(rest[0]) {
		return rest[1:]
	}
	return path
}

// isItem reports whether a clean path is that of a present item.
func (p *paths) isItem(path string) bool {
	_, found := slices.BinarySearch(p.items, xxh3.HashString(path))
	return found
}

// isOut reports whether a clean path is -o or is below it. If -o is the working directory, only that is.
func (p *paths) isOut(path string) bool { return p.out != "" && isWithin(path, p.out) }

// outputPath returns the path of a file that came through {out}.
func (p *paths) outputPath(name string) string { return filepath.Join(cmp.Or(p.out, "."), name) }

// isIgnored reports whether -ignore matches a path as the user spelled it.
func (p *paths) isIgnored(path string) bool {
	return len(p.scope.Ignore) > 0 && p.scope.IsIgnored(p.Resolve(path))
}

// isExcluded reports whether a clean path does not count as a part of the directory that it is in.
func (p *paths) isExcluded(path string) bool {
	return isHiddenOrPackage(filepath.Base(path)) || p.isItem(path) || p.isOut(path) || p.isIgnored(path)
}

func isHiddenOrPackage(name string) bool { return name[0] == '.' || slices.Contains(packageDirs, name) }

// isListable reports whether a path can be an input as a whole, unlike the directories around the project and those of the system.
func (p *paths) isListable(path string) bool {
	abs, err := hostpath.Abs(path)
	return err == nil && !isWithin(p.cwd, abs) && !isCommon(abs)
}

// isCommon reports whether an absolute path is a directory that all programs use.
func isCommon(path string) bool {
	return isWithin(path, "/dev", "/proc", "/sys") ||
		slices.Contains([]string{"/", "/tmp", "/var/tmp", "/bin", "/usr/bin", filepath.Clean(os.TempDir())}, path)
}

func isWithin(path string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return deps.IsBelow(path, dir) })
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func isGone(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// isInput reports whether a path is a regular file to which the output of this process is not redirected.
func isInput(path string) bool {
	info, err := os.Stat(path)
	stdout, stderr := outputStreams()
	return err == nil && info.Mode().IsRegular() && !os.SameFile(info, stdout) && !os.SameFile(info, stderr)
}

var outputStreams = sync.OnceValues(func() (stdout, stderr fs.FileInfo) {
	stdout, _ = os.Stdout.Stat() // SameFile accepts nil
	stderr, _ = os.Stderr.Stat()
	return stdout, stderr
})
