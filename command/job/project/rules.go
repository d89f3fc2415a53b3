package project

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/git-pkgs/gitignore"

	"github.com/sheaf-run/agent/internal/toolpath"
	"github.com/sheaf-run/agent/sheaf"
)

// OwnIgnoreFile lists the paths that never travel.
const OwnIgnoreFile = ".sheafignore"

var ignoreFiles = []string{".gitignore", OwnIgnoreFile} // the later one overrides

// rules are the ignore files that apply to a project.
type rules struct {
	matchers map[string]*gitignore.Matcher // of top, and of each repository below it
	own      *gitignore.Matcher            // only .sheafignore
	ownFiles []IgnoreFile                  // the files that own has
	top      string                        // the patterns are relative to it
	limited  bool
}

func emptyRules(top string, limited bool) *rules {
	return &rules{matchers: map[string]*gitignore.Matcher{top: gitignore.New("")}, own: gitignore.New(""), top: top, limited: limited}
}

// newRules returns the rules that a directory inherits from its repository. One that is ignored as a whole inherits none.
func newRules(dir string, limited bool) (*rules, error) {
	top := dir
	var ancestors []string
	for !hasMarker(top, ".git") {
		if filepath.Dir(top) == top {
			return emptyRules(dir, limited), nil
		}
		top = filepath.Dir(top)
		ancestors = append(ancestors, top)
	}
	r := emptyRules(top, limited)
	for _, ancestor := range slices.Backward(ancestors) {
		if err := r.load(ancestor); err != nil {
			return nil, err
		}
	}
	if top != dir && r.matches(dir, true) {
		return emptyRules(dir, limited), nil
	}
	return r, nil
}

func (r *rules) relative(name string) string {
	return strings.TrimPrefix(filepath.ToSlash(name[len(r.top):]), "/")
}

// load reads the ignore files of a directory.
func (r *rules) load(dir string) error {
	if hasMarker(dir, ".git") {
		r.addRepository(dir)
	}
	for _, name := range ignoreFiles {
		data, err := readIgnoreFile(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		if data == nil {
			continue
		}
		r.matcher(dir).AddPatterns(data, r.relative(dir))
		if name == OwnIgnoreFile {
			r.own.AddPatterns(data, r.relative(dir))
			r.ownFiles = append(r.ownFiles, IgnoreFile{data, r.relative(dir)})
		}
	}
	return nil
}

func (r *rules) excludes(name string, info fs.FileInfo) bool {
	if info.Name() == ".git" || sheaf.IsCache(info.Name()) {
		return true
	}
	return r.matches(name, info.IsDir()) || (info.IsDir() && IsToolDir(name))
}

// forbids reports whether .sheafignore excludes a file or one of its directories. Unlike .gitignore, it has no exceptions.
func (r *rules) forbids(name string, isDir bool) bool {
	top := strings.TrimSuffix(r.top, string(filepath.Separator)) + string(filepath.Separator)
	for len(name) > len(top) && strings.HasPrefix(name, top) {
		if r.own.MatchPath(r.relative(name), isDir) {
			return true
		}
		name, isDir = filepath.Dir(name), true
	}
	return false
}

// IsToolDir reports whether a directory belongs to version control, is an environment, or is a cache.
func IsToolDir(dir string) bool {
	return HasToolName(filepath.Base(dir)) || IsEnvironment(dir) || hasCacheMarker(dir)
}

// IsCacheDir reports whether a directory has only what a tool can create again.
func IsCacheDir(dir string) bool { return sheaf.IsCache(filepath.Base(dir)) || hasCacheMarker(dir) }

func hasCacheMarker(dir string) bool {
	return slices.ContainsFunc(toolpath.CacheMarker.Names(), func(marker string) bool { return hasMarker(dir, marker) })
}

// HasToolName is [IsToolDir] by the name alone.
func HasToolName(name string) bool { return toolpath.Unsent.Has(name) }

func hasMarker(dir, marker string) bool {
	_, err := os.Lstat(filepath.Join(dir, marker))
	return err == nil
}

// addRepository starts the patterns of a repository. As in Git, no .gitignore of an outer one applies in it. A .sheafignore does.
func (r *rules) addRepository(dir string) {
	m := gitignore.New("")
	if data, err := os.ReadFile(filepath.Join(gitDir(dir), "info", "exclude")); err == nil {
		m.AddPatterns(data, r.relative(dir))
	}
	for _, p := range r.ownFiles {
		m.AddPatterns(p.Data, p.Dir)
	}
	r.matchers[dir] = m
}

// gitDir returns the directory with Git's own files. In a submodule, .git is a file that names it.
func gitDir(repository string) string {
	name := filepath.Join(repository, ".git")
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return name
	}
	data, _ := os.ReadFile(name) // without it, there is no file of exclusions
	target := strings.TrimSpace(strings.TrimPrefix(string(data), "gitdir:"))
	if filepath.IsAbs(target) {
		return target
	}
	return filepath.Join(repository, target)
}

// matcher returns the patterns that apply to the entries of a directory: those of its innermost repository.
func (r *rules) matcher(dir string) *gitignore.Matcher {
	for ; len(dir) > len(r.top); dir = filepath.Dir(dir) {
		if m := r.matchers[dir]; m != nil {
			return m
		}
	}
	return r.matchers[r.top]
}

// matches reports whether an ignore file excludes a path.
func (r *rules) matches(name string, isDir bool) bool {
	return r.matcher(filepath.Dir(name)).MatchPath(r.relative(name), isDir)
}
