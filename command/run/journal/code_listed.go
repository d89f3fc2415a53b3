package journal

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/internal/hostpath"
)

// maxListed bounds the entries, other than items, of a directory or glob that the command names: each small file is read.
const maxListed = 2000

// tooLargeFormat is the note about directories and globs beyond maxListed.
const tooLargeFormat = "not comparing %s with too many files; use -with if tasks read them"

// coveringFormat is the note about directories and globs whose items are not compared as code.
const coveringFormat = "items changed in %s that the command names; if each task reads them all, add -with PATH or run without -resume"

// addListed adds the files of the directory or glob that a word of the command names. Items count only if it surely reads them: their
// directory is often named as a root or a destination.
func (s *codeSearch) addListed(word string, readsItems bool) {
	roots, isGlob := []string{word}, readsItems && !isDir(word) // a prefix may be that of outputs
	if !isDir(word) {
		if !strings.ContainsAny(word, "*?[") {
			return
		}
		roots, _ = filepath.Glob(word) // an invalid one is no glob
	}
	var found []string
	var items []string
	entries := 0
	for _, root := range roots {
		if root = s.clean(root); word != "." && (!s.isListable(root) || word[0] == '*' && root[0] == '.') {
			continue
		}
		if root != "." && isDir(root) {
			root += string(filepath.Separator) // it may be a link
		}
		_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
			if err != nil {
				return nil //nolint:nilerr // tasks cannot read it either
			}
			hidden := path != root && (e.Name()[0] == '.' || slices.Contains(packageDirs, e.Name()))
			if path = filepath.Clean(path); hidden || s.isItem(path) || s.isOwn(path) {
				if !hidden && s.isItem(path) && len(items) <= maxListed {
					items, readsItems = append(items, path), readsItems && !e.IsDir()
				}
				if e.IsDir() {
					return fs.SkipDir
				}
				return nil
			}
			if entries++; entries > maxListed {
				return fs.SkipAll
			}
			found = append(found, path)
			return nil
		})
		if entries > maxListed {
			s.tooLarge.add(word)
			return
		}
	}
	if readsItems && len(items) <= maxListed {
		found = append(found, items...)
	} else if len(items) > 0 {
		s.covering = append(s.covering, word)
	}
	for _, path := range found {
		if _, known := s.roles[path]; !known && isInput(path) {
			s.roles[path] = roleListed
		}
		s.globbed[path] = s.globbed[path] || isGlob
	}
}

// addPrefixed adds the files that a path without a file of its own is the prefix of, as ../idx/g is of the index ../idx/g.1.bt2.
func (s *codeSearch) addPrefixed(word string) {
	if dir, base := filepath.Split(word); dir != "" && base != "" && !strings.ContainsAny(word, `*?[{`) && isGone(word) {
		s.addListed(word+".*", false)
	}
}

// isListable reports whether a path can be an input as a whole, unlike the directories around the project and those of the system.
func (s *codeSearch) isListable(path string) bool {
	abs, err := hostpath.Abs(path)
	return err == nil && !isWithin(s.cwd, abs) && !isCommon(abs)
}

// isCommon reports whether an absolute path is a directory that all programs use.
func isCommon(path string) bool {
	return isWithin(path, "/dev", "/proc", "/sys") ||
		slices.Contains([]string{"/", "/tmp", "/var/tmp", "/bin", "/usr/bin", filepath.Clean(os.TempDir())}, path)
}

func (s *codeSearch) isOut(path string) bool {
	return s.out != "" && isWithin(path, s.out)
}

// isInput reports whether a path is a regular file to which the output of this process is not redirected.
func isInput(path string) bool {
	info, err := os.Stat(path)
	return err == nil && isInputFile(info)
}

func isInputFile(info fs.FileInfo) bool {
	stdout, stderr := outputStreams()
	return info.Mode().IsRegular() && !os.SameFile(info, stdout) && !os.SameFile(info, stderr)
}

var outputStreams = sync.OnceValues(func() (stdout, stderr fs.FileInfo) {
	stdout, _ = os.Stdout.Stat() // SameFile accepts nil
	stderr, _ = os.Stderr.Stat()
	return stdout, stderr
})
