package donefile

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/command/files/userfile"
	"github.com/sheaf-run/agent/command/term/output"
)

// checkDirectory returns an error if a line names no file from here, but a pending item from the directory of the list or one above it.
// name is the list as the user has written it.
func (m *matcher) checkDirectory(l *list, name string, states []status) error {
	var baseNames, pendingPaths map[string]bool // each is built for the first line that needs it
	dirs := parentDirs(name, l.path)
	return m.eachUnclaimed(l, func(line string, values []string, _ []int) error {
		if baseNames == nil {
			baseNames = m.indexPaths(states, filepath.Base)
		}
		if path := values[0]; filepath.IsAbs(path) || !baseNames[filepath.Base(path)] || exists(path) {
			return nil
		}
		for _, dir := range dirs {
			path := filepath.Join(dir, values[0])
			if !exists(path) {
				continue
			}
			if pendingPaths == nil {
				pendingPaths = m.indexPaths(states, realPath)
			}
			if pendingPaths[realPath(path)] {
				return fmt.Errorf("it belongs to another working directory: there, its line %.200q names one of the items\n"+
					"begin the command with: cd %s &&", line, output.ShellQuote(dir))
			}
		}
		return nil
	})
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
