package journal

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/envvar"
)

// maxEnvironmentReaders bounds the source files that are searched for paths, variables and functions, since each is read once more.
const maxEnvironmentReaders = 1000

// environmentCode returns the names by which a program may reach code: exported functions of bash, and variables with paths.
func (s *codeSearch) environmentCode() (names []string) {
	for _, assignment := range slices.Concat(os.Environ(), s.code.Env) {
		name, value, _ := strings.Cut(assignment, "=")
		if function, ok := strings.CutPrefix(name, "BASH_FUNC_"); ok {
			names = append(names, strings.TrimSuffix(function, "%%"))
		} else if name != "" && !envvar.IsAmbient(name) && (slices.ContainsFunc(filepath.SplitList(value), isDir) ||
			!envvar.IsLogin(name) && (strings.Contains(value, "/") || isInput(value))) {
			names = append(names, name)
		}
	}
	return names
}

// addEnvironmentCode adds the functions and the directories of the variables that the command or a source file names, in any language.
// It also adds the paths that source files name. It reports whether there were any, so that the search has to continue.
func (s *codeSearch) addEnvironmentCode() (added bool) {
	search := func(text string, isScript bool) {
		s.unnamed = slices.DeleteFunc(s.unnamed, func(name string) bool {
			isFunction := s.getenv("BASH_FUNC_"+name+"%%") != ""
			if isFunction && !isScript || !containsWord(text, name) {
				return false
			}
			if added = true; isFunction {
				s.addWord(name)
				return true
			}
			if value := s.getenv(name); isInput(value) {
				s.spelled[s.clean(value)] = true
			}
			s.findOutsidePaths(".", s.getenv(name), s.notePath)
			for _, dir := range filepath.SplitList(s.getenv(name)) {
				if isDir(dir) && s.isListable(dir) {
					s.addModuleDir(dir)
				}
			}
			return true
		})
	}
	search(strings.Join(slices.Concat(s.code.Command, slices.Collect(maps.Values(s.functions))), "\n"), true)
	paths := slices.Sorted(maps.Keys(s.roles))
	slices.SortStableFunc(paths, func(a, b string) int { return int(s.roles[b] - s.roles[a]) }) // those that the command names first
	for _, path := range paths {
		role := s.roles[path]
		if len(s.readers) >= maxEnvironmentReaders {
			break
		}
		if s.readers[path] || role != roleSource && role != roleProgram {
			continue
		}
		s.readers[path] = true
		if text := s.readSource(path); text != "" {
			search(text, role == roleProgram || slices.Contains(s.scripts, path) || containsWord(text, "bash"))
			s.findOutsidePaths(path, text, s.addOutsidePath)
		}
	}
	return added || len(s.roles) > len(paths) || len(s.dirs) > 0 && s.budget > 0
}

// containsWord reports whether text has a name that is not part of a longer one.
func containsWord(text, name string) bool {
	isLetter := func(i int) bool {
		return i >= 0 && i < len(text) && (text[i] == '_' || text[i] >= '0' && text[i] <= '9' || text[i]|0x20 >= 'a' && text[i]|0x20 <= 'z')
	}
	for start := 0; start < len(text); start++ {
		i := strings.Index(text[start:], name)
		if i < 0 {
			break
		}
		if start += i; !isLetter(start-1) && !isLetter(start+len(name)) {
			return true
		}
	}
	return false
}
