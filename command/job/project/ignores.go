package project

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"github.com/git-pkgs/gitignore"

	"github.com/sheaf-run/agent/data/dialect"
)

// IgnoreFile is the content of an ignore file in a directory, which is relative to the top of the rules.
type IgnoreFile struct {
	Data []byte
	Dir  string
}

// readIgnoreFile returns the patterns in a file, or nil if there is none.
func readIgnoreFile(name string) ([]byte, error) {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return nil, nil //nolint:nilerr // the walk reports a directory that cannot be read
	}
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", filepath.Base(name), errors.Unwrap(err))
	}
	return dialect.ToUTF8(data), nil
}

// Ignores are the .sheafignore files of a directory, as a value that another machine can apply to its copy. Paths are slash-separated and
// relative to that directory.
type Ignores struct {
	Base  string // the directory, relative to the top of its repository
	Files []IgnoreFile

	matcher *gitignore.Matcher
	added   int // how many of Files the matcher has
}

// InheritedIgnores returns the files that an absolute directory inherits from its repository.
func InheritedIgnores(dir string) (*Ignores, error) {
	r, err := newRules(dir, false)
	if err != nil {
		return nil, err
	}
	return &Ignores{Base: r.relative(dir), Files: r.ownFiles}, nil
}

// Load adds the file of the directory p, whose name on this machine is dir.
func (i *Ignores) Load(dir, p string) error {
	data, err := readIgnoreFile(filepath.Join(dir, OwnIgnoreFile))
	if data != nil {
		i.Files = append(i.Files, IgnoreFile{data, path.Join("/", i.Base, p)[1:]})
	}
	return err
}

// Matches reports whether a pattern excludes a path.
func (i *Ignores) Matches(p string, isDir bool) bool {
	if len(i.Files) == 0 {
		return false
	}
	if i.matcher == nil {
		i.matcher = gitignore.New("")
	}
	for ; i.added < len(i.Files); i.added++ {
		i.matcher.AddPatterns(i.Files[i.added].Data, i.Files[i.added].Dir)
	}
	return i.matcher.MatchPath(path.Join(i.Base, p), isDir)
}
