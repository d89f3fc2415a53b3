package ignore

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/sheaf/toolpath"
)

// Filter applies the rules of a project to single paths, for callers that choose files themselves. Paths are slash-separated and relative
// to its directory.
type Filter struct {
	dir   string
	rules *Rules
}

// NewFilter reads the ignore files of an absolute directory, and those that it inherits from its repository.
func NewFilter(dir string) (*Filter, error) {
	r, err := NewRules(dir, false)
	if err == nil {
		err = r.Load(dir)
	}
	return &Filter{dir, r}, err
}

// NewConfinedFilter is like NewFilter, but reads nothing outside the directory.
func NewConfinedFilter(dir string) (*Filter, error) {
	r := emptyRules(dir, false)
	data, err := readIgnoreFile(filepath.Join(dir, OwnFile))
	r.own.AddPatterns(data, "")
	return &Filter{dir, r}, err
}

// Ignores reports whether .sheafignore lists a path, or whether it is a directory of version control, an environment or a cache.
func (f *Filter) Ignores(p string, isDir bool) bool {
	name := filepath.Join(f.dir, filepath.FromSlash(p))
	return f.rules.Forbids(name, isDir) || (isDir && IsToolDir(name))
}

// IsSecret reports whether a path, or the target of its link, has variables or private keys.
func (f *Filter) IsSecret(p string) bool {
	name := filepath.Join(f.dir, filepath.FromSlash(p))
	target, _ := filepath.EvalSymlinks(name) // Stat fails if this does
	info, err := os.Stat(target)
	return err == nil && (IsSecret(name, info) || IsSecret(target, info))
}

// IsEnvironment reports whether a directory is a virtualenv or a conda environment.
func IsEnvironment(dir string) bool {
	return slices.ContainsFunc(toolpath.EnvironmentMarker.Names(), func(marker string) bool { return HasMarker(dir, marker) })
}
