package journal

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// maxItemDirs bounds the directories of items that are searched for other files.
const maxItemDirs = 2000

// itemDirs returns the directories of the first items, except for those that all programs write to. complete means that any further
// ones are probably below the working directory.
func (j *Journal) itemDirs() (dirs []string, complete bool) {
	s, seen, previous := j.named.search, map[string]bool{}, ""
	for i := 0; j.plan.Files && i < j.plan.Items; i++ {
		name := j.plan.Name(i)
		parent, _ := filepath.Split(strings.TrimRight(name, "/"))
		if i > 0 && parent == previous {
			continue
		}
		previous = parent
		if dir := filepath.Dir(s.clean(name)); !seen[dir] {
			if len(dirs) == maxItemDirs {
				return dirs, filepath.IsLocal(dir)
			}
			if seen[dir] = true; !isCommon(dir) {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs, true
}

// namedDirs returns the directories that the words of the command name, also as the beginning of a path that is not code.
func (s *codeSearch) namedDirs() (dirs []string) {
	words := slices.Sorted(maps.Keys(s.words))
	for _, match := range variableDir.FindAllStringSubmatch(strings.Join(s.code.Command, " "), -1) {
		if dir := s.getenv(match[1]); dir != "" {
			words = append(words, dir+match[2])
		}
	}
	for _, word := range words {
		if _, isCode := s.roles[s.clean(word)]; isCode {
			continue
		}
		dir := word[:strings.IndexAny(word+"{", "{$*?[")]
		if !isDir(dir) {
			dir = filepath.Dir(dir)
		}
		if dir = s.clean(dir); isDir(dir) && s.isListable(dir) && !isInstalled(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// walk visits the files in some directories, the nearest first, and in the subdirectories that enter accepts. It skips items, -o, hidden
// files, packages and what skip accepts, and reports whether it stayed within maxOthers.
func (s *codeSearch) walk(dirs []string, skip, enter func(path string) bool, visit func(path string)) (complete bool) {
	seen, budget := map[string]bool{}, maxOthers
	for ; len(dirs) > 0; dirs = dirs[1:] {
		dir := dirs[0]
		if seen[dir] || dir != "." && (s.isOut(dir) ||
			slices.ContainsFunc(packageMarkers, func(m string) bool { return !isGone(filepath.Join(dir, m)) })) {
			continue
		}
		seen[dir] = true
		f, err := os.Open(dir)
		if err != nil {
			continue // tasks cannot read it either
		}
		for err == nil && budget >= 0 {
			var entries []fs.DirEntry
			entries, err = f.ReadDir(namesPerEntry)
			for _, e := range entries {
				path := filepath.Join(dir, e.Name())
				if e.Name()[0] == '.' || slices.Contains(packageDirs, e.Name()) || skip(path) || s.isItem(path) {
					continue
				}
				if budget--; budget < 0 {
					break
				}
				if isDir := e.IsDir() || e.Type() == fs.ModeSymlink && dir == "." && isDir(path); !isDir { // deeper links may form cycles
					visit(path)
				} else if enter(path) {
					dirs = append(dirs, path)
				}
			}
		}
		if _ = f.Close(); budget < 0 { // only read
			return false
		}
	}
	return true
}

// listOutside adds to the other files those outside the working directory: beside the items, and where paths of the command begin.
func (j *Journal) listOutside() {
	s := j.named.search
	dirs, _ := j.itemDirs()
	dirs = slices.DeleteFunc(append(dirs, s.namedDirs()...), func(dir string) bool {
		return s.visited[dir] || filepath.IsLocal(dir) || isCommon(dir)
	})
	none := func(string) bool { return false }
	s.walk(dirs, none, none, func(path string) { s.others = append(s.others, path) })
}
