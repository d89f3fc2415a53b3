// Package ignore knows which of a user's files stay on their machine: secrets, the directories of tools, and what ignore files list.
package ignore

import (
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/git-pkgs/gitignore"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/toolpath"
)

// OwnFile lists the paths that never travel.
const OwnFile = ".sheafignore"

var ignoreFiles = []string{".gitignore", OwnFile} // the later one overrides

// Rules are the ignore files that apply to a project.
type Rules struct {
	matchers map[string]*gitignore.Matcher // of top, and of each repository below it
	own      *gitignore.Matcher            // only .sheafignore
	ownFiles []File                        // the files that own has
	root     string                        // of the selection
	listed   map[string]bool               // the secrets that .sheafignore lets travel, as absolute paths

	Top     string // the patterns are relative to it
	Limited bool   // the caller bounds the number of files
	// OnlyNames has secrets found without reading any file or link.
	OnlyNames bool
}

func emptyRules(root, top string, limited bool) *Rules {
	return &Rules{matchers: map[string]*gitignore.Matcher{top: gitignore.New("")}, own: gitignore.New(""), root: root,
		listed: map[string]bool{}, Top: top, Limited: limited}
}

// Open returns the rules of an absolute directory, for callers that do not walk it: its ignore files, and those that it inherits.
func Open(dir string) (*Rules, error) {
	r, err := NewRules(dir, false)
	if err != nil {
		return nil, err
	}
	return r, r.Load(dir)
}

// OpenWithin is Open for a directory that a project sends. It lets the secrets travel that the rules of either list.
func OpenWithin(dir, project string) (*Rules, error) {
	r, err := Open(dir)
	if err != nil {
		return nil, err
	}
	if project, err = filepath.Abs(project); err != nil {
		return nil, err
	}
	other, err := Open(project)
	if err == nil {
		r.AddListed(other)
	}
	return r, err
}

// OpenConfined is like Open, but reads nothing outside the directory.
func OpenConfined(dir string) (*Rules, error) {
	r := emptyRules(dir, dir, false)
	data, err := readIgnoreFile(filepath.Join(dir, OwnFile))
	r.own.AddPatterns(data, "")
	return r, err
}

// AddListed lets the secrets travel that the rules of another directory list.
func (r *Rules) AddListed(other *Rules) { maps.Copy(r.listed, other.listed) }

// ForgetListed keeps all secrets back, for a job that a cluster will store.
func (r *Rules) ForgetListed() { clear(r.listed) }

// Listed returns the sorted absolute paths of the secrets that .sheafignore lets travel.
func (r *Rules) Listed() []string { return slices.Sorted(maps.Keys(r.listed)) }

// NewRules returns the rules that a directory inherits from its repository. One that is ignored as a whole inherits none.
func NewRules(dir string, limited bool) (*Rules, error) {
	top := dir
	var ancestors []string
	for !HasMarker(top, ".git") {
		if filepath.Dir(top) == top {
			return emptyRules(dir, dir, limited), nil
		}
		top = filepath.Dir(top)
		ancestors = append(ancestors, top)
	}
	r := emptyRules(dir, top, limited)
	for _, ancestor := range slices.Backward(ancestors) {
		if err := r.Load(ancestor); err != nil {
			return nil, err
		}
	}
	if top != dir && r.matches(dir, true) {
		return emptyRules(dir, dir, limited), nil
	}
	return r, nil
}

func (r *Rules) relative(name string) string {
	return strings.TrimPrefix(filepath.ToSlash(name[len(r.Top):]), "/")
}

// Load reads the ignore files of a directory.
func (r *Rules) Load(dir string) error {
	if HasMarker(dir, ".git") {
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
		if name == OwnFile {
			r.own.AddPatterns(data, r.relative(dir))
			r.ownFiles = append(r.ownFiles, File{data, r.relative(dir)})
			for _, secret := range listedSecrets(dir, data) {
				r.listed[secret] = true
			}
			maps.DeleteFunc(r.listed, func(secret string, _ bool) bool { return r.Forbids(secret, false) }) // by a later pattern
		}
	}
	return nil
}

// Excludes reports whether a project leaves out a file, unless something names it.
func (r *Rules) Excludes(name string, info fs.FileInfo) bool {
	if info.Name() == ".git" || sheaf.IsCache(info.Name()) {
		return true
	}
	return r.IsPrivate(name, info.IsDir()) || (info.IsDir() && IsToolDir(name))
}

// IsPrivate reports whether a file is ignored, or is hidden and not listed as !NAME in .sheafignore. Most hidden files are settings, and
// many have credentials.
func (r *Rules) IsPrivate(name string, isDir bool) bool {
	return r.matches(name, isDir) || strings.HasPrefix(filepath.Base(name), ".") && !r.isListed(name, isDir)
}

func (r *Rules) isListed(name string, isDir bool) bool {
	p := r.relative(name)
	if isDir {
		p += "/"
	}
	match := r.own.MatchDetail(p)
	return match.Negate && strings.HasPrefix(path.Base(strings.TrimPrefix(match.Pattern, "!")), ".") // !* names nothing
}

// TrackedPrivate returns the paths below a directory that its repository tracks although they are ignored or hidden. They are
// slash-separated and relative to the directory. If Git is missing or fails, there are none.
func TrackedPrivate(dir string) []string {
	cmd := exec.Command("git", "ls-files", "-z", "--cached", "--ignored", "--exclude-standard", "--exclude=.*")
	cmd.Dir = dir
	out, _ := cmd.Output()
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })
}

// Forbids reports whether .sheafignore excludes a file or one of its directories. Unlike .gitignore, it has no exceptions.
func (r *Rules) Forbids(name string, isDir bool) bool {
	top := strings.TrimSuffix(r.Top, string(filepath.Separator)) + string(filepath.Separator)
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
	return slices.ContainsFunc(toolpath.CacheMarker.Names(), func(marker string) bool { return HasMarker(dir, marker) })
}

// HasToolName is [IsToolDir] by the name alone.
func HasToolName(name string) bool { return toolpath.Unsent.Has(name) }

// HasMarker reports whether a directory has an entry of that name.
func HasMarker(dir, marker string) bool {
	_, err := os.Lstat(filepath.Join(dir, marker))
	return err == nil
}

// IsRepository reports whether Load has found a repository at a directory.
func (r *Rules) IsRepository(dir string) bool { return r.matchers[dir] != nil }

// addRepository starts the patterns of a repository. As in Git, no .gitignore of an outer one applies in it. A .sheafignore does.
func (r *Rules) addRepository(dir string) {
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
func (r *Rules) matcher(dir string) *gitignore.Matcher {
	for ; len(dir) > len(r.Top); dir = filepath.Dir(dir) {
		if m := r.matchers[dir]; m != nil {
			return m
		}
	}
	return r.matchers[r.Top]
}

// matches reports whether an ignore file excludes a path.
func (r *Rules) matches(name string, isDir bool) bool {
	return r.matcher(filepath.Dir(name)).MatchPath(r.relative(name), isDir)
}
