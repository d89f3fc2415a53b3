package donefile

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// checkDirectory returns an error if a line names a pending item by another path: from here through a link, or else from the directory
// of the list or one above it. name is the list as the user has written it.
func (m *matcher) checkDirectory(l *list, name string, states []status) error {
	var baseNames map[string]bool // built for the first line that needs it
	pendingPaths := sync.OnceValue(func() map[string]bool { return m.indexPaths(states, realPath) })
	isPending := func(path string) bool { return exists(path) && pendingPaths()[realPath(path)] }
	dirs := parentDirs(name, l.path)
	return m.eachUnclaimed(l, func(line string, values []string, _ []int) error {
		if baseNames == nil {
			baseNames = m.indexPaths(states, filepath.Base)
		}
		switch path := values[0]; {
		case !baseNames[filepath.Base(path)]:
			return nil
		case isPending(path):
			return fmt.Errorf("its line %.200q is another path of one of the items\nname the items as it does, or correct its lines", line)
		case filepath.IsAbs(path) || exists(path):
			return nil
		}
		for _, dir := range dirs {
			if isPending(filepath.Join(dir, values[0])) {
				return fmt.Errorf("it belongs to another working directory: there, its line %.200q names one of the items\n%s",
					line, directoryHint(dir, name))
			}
		}
		return nil
	})
}

// directoryHint says how to run the command in a directory. There, a relative name of the list would begin a new one.
func directoryHint(dir, name string) string {
	hint := "begin the command with: cd " + phrase.ShellQuote(dir) + " &&"
	if filepath.IsAbs(name) {
		return hint
	}
	path, _ := filepath.Abs(name)         // dir was found from it
	fromDir, _ := filepath.Rel(dir, path) // both are absolute
	return hint + " and write -done " + phrase.ShellQuote(fromDir) + ", and the other paths, as from there"
}

// indexPaths returns a form of the path of each pending member.
func (m *matcher) indexPaths(states []status, form func(string) string) map[string]bool {
	index := map[string]bool{}
	for member, s := range states {
		if s == pending {
			index[form(m.items.Cells(member)[0])] = true
		}
	}
	return index
}

// realPath resolves the links among the directories of a path. An item that is a link stays one of its own.
func realPath(path string) string {
	path, _ = filepath.Abs(path) // without a working directory, it matches nothing
	return filepath.Join(userfile.RealPath(filepath.Dir(path)), filepath.Base(path))
}

// parentDirs returns all directories above some files, the nearest first.
func parentDirs(files ...string) (dirs []string) {
	for _, file := range files {
		path, _ := filepath.Abs(file) // then only "." is tried
		for dir := filepath.Dir(path); !slices.Contains(dirs, dir); dir = filepath.Dir(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
