package ignore

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"github.com/git-pkgs/gitignore"

	"github.com/sheaf-run/agent/internal/textfile"
)

// File is the content of an ignore file in a directory, which is relative to the top of the rules.
type File struct {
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
	if data = textfile.Decode(data); bytes.IndexByte(data, 0) >= 0 { // its patterns would match nothing
		return nil, fmt.Errorf("%s has NUL bytes: save it as UTF-8", name)
	}
	return data, nil
}

// List has the .sheafignore files of a directory, as a value that another machine can apply to its copy. Paths are slash-separated and
// relative to that directory.
type List struct {
	Base  string // the directory, relative to the top of its repository
	Files []File

	matcher *gitignore.Matcher
	added   int // how many of Files the matcher has
}

// InheritedList returns the files that an absolute directory inherits from its repository, and the secrets that they let travel.
func InheritedList(dir string) (_ *List, listed []string, err error) {
	r, err := NewRules(dir, false)
	if err != nil {
		return nil, nil, err
	}
	return &List{Base: r.relative(dir), Files: r.ownFiles}, r.Listed(), nil
}

// Load adds the file of the directory p, whose name on this machine is dir. It returns the absolute paths of the secrets that this lists.
func (i *List) Load(dir, p string) (listed []string, err error) {
	data, err := readIgnoreFile(filepath.Join(dir, OwnFile))
	if data != nil {
		i.Files = append(i.Files, File{data, path.Join("/", i.Base, p)[1:]})
	}
	return listedSecrets(dir, data), err
}

// Matches reports whether a pattern excludes a path.
func (i *List) Matches(p string, isDir bool) bool {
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
