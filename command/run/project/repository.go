package project

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/git-pkgs/gitignore"
)

// patterns is the content of an ignore file in a directory, which is relative to the top of the rules.
type patterns struct {
	data []byte
	dir  string
}

// addRepository starts the patterns of a repository. As in Git, no .gitignore of an outer one applies in it. A .sheafignore does.
func (r *rules) addRepository(dir string) {
	m := gitignore.New("")
	if data, err := os.ReadFile(filepath.Join(gitDir(dir), "info", "exclude")); err == nil {
		m.AddPatterns(data, r.relative(dir))
	}
	for _, p := range r.ownFiles {
		m.AddPatterns(p.data, p.dir)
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
