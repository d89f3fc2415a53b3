package deps

import (
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/sheaf/subpath"
)

// Resolver gives the paths that a user has typed the form of [Access.Path].
type Resolver struct {
	dir  string
	dirs map[string]string // the results for their directories
}

// NewResolver returns a resolver for a working directory without links. It resolves each directory once.
func NewResolver(dir string) *Resolver { return &Resolver{dir, map[string]string{}} }

// Resolve resolves the links above the last element of a path, which need not exist.
func (r *Resolver) Resolve(path string) string {
	dir, base := filepath.Split(strings.TrimRight(path, "/"))
	if base == "" || base == "." || base == ".." {
		return r.ResolveDir(path)
	}
	switch parent := r.ResolveDir(dir); {
	case parent == ".":
		return base
	case filepath.IsAbs(parent):
		return Relative(r.dir, filepath.Join(parent, base))
	case len(dir) == len(parent)+1 && dir == parent+"/" && len(path) == len(dir)+len(base):
		return path // saves an allocation for each of a million items
	default:
		return parent + "/" + base
	}
}

// ResolveDir resolves all links of a path.
func (r *Resolver) ResolveDir(dir string) string {
	result, known := r.dirs[dir]
	if known {
		return result
	}
	absolute := dir
	if !filepath.IsAbs(dir) {
		absolute = r.dir + "/" + dir // Join would resolve .. before the links
	}
	resolved, err := filepath.EvalSymlinks(absolute)
	absolute = filepath.Clean(absolute)
	switch {
	case err == nil:
		result = Relative(r.dir, resolved)
	case absolute == filepath.Dir(absolute):
		result = absolute
	default:
		result = r.Resolve(absolute)
	}
	r.dirs[dir] = result
	return result
}

// Relative returns an absolute path as it is, or relative to dir if it is below that.
func Relative(dir, path string) string {
	switch {
	case dir == "":
	case path == dir:
		return "."
	case subpath.Within(path, dir):
		return filepath.ToSlash(strings.TrimLeftFunc(path[len(dir):], isSeparator))
	}
	return path
}

// isSeparator accepts the slash of traces, and the separator of this system.
func isSeparator(c rune) bool { return c == '/' || c == filepath.Separator }
