package journal

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	// maxItemDirs bounds the directories of items that are searched for other files.
	maxItemDirs = 2000
	// maxNamedSubdirs bounds those below the directories of listNamed, which may be large trees of data.
	maxNamedSubdirs = 200
	// maxSiblingParents bounds the directories above those of the items that are searched for names which scripts spell out.
	maxSiblingParents = 16
)

// toolState matches the hidden names under which version control, editors and other tools keep their state.
var toolState = regexp.MustCompile(`(?i)^\.(git|hg|svn|jj|bzr|dvc|venv|tox|nox|pixi|direnv|snakemake|idea|vscode|Rproj\.user|DS_Store|` +
	`coverage|viminfo|lesshst|(sheaf-|nextflow|nfs|#|~|_).*|.*(cache|history|_checkpoints|\.sw[a-p]))$`)

func isToolState(name string) bool { return name[0] == '.' && toolState.MatchString(name) }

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

// spelledSiblings returns the directories beside those of the items, or beside their parents, whose names a script has as a word. It may
// replace a part of an item's path with one, as in images/train and labels/train.
func (s *codeSearch) spelledSiblings(itemDirs []string) (dirs []string) {
	seen := map[string]bool{}
	for _, dir := range itemDirs {
		for range 2 {
			own := filepath.Base(dir)
			if dir = filepath.Dir(dir); own == ".." || filepath.IsLocal(dir) || isCommon(dir) || len(seen) == maxSiblingParents {
				break
			} else if seen[dir] {
				continue
			}
			seen[dir] = true
			f, err := os.Open(dir)
			if err != nil {
				break
			}
			names, _ := f.Readdirnames(namesPerEntry) // what cannot be listed is not checked
			_ = f.Close()                             // only read
			for _, name := range names {
				spelled := s.spelled[name] || s.spelled["/"+name+"/"] || s.spelled[name+"/"] || s.words[name]
				if path := filepath.Join(dir, name); spelled && name != own && isDir(path) {
					dirs = append(dirs, path)
				}
			}
		}
	}
	return dirs
}

// walk visits the files in some directories, the nearest first, and in the subdirectories that enter accepts. It skips items, -o, the
// state of tools, packages and what skip accepts, and reports whether it stayed within maxOthers.
func (s *codeSearch) walk(dirs []string, skip, enter func(path string) bool, visit func(path string)) (complete bool) {
	seen, budget := map[string]bool{}, maxOthers
	for ; len(dirs) > 0; dirs = dirs[1:] {
		dir := dirs[0]
		if seen[dir] || dir != "." && (s.isOut(dir) || hasPackageMarker(dir)) {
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
				if isToolState(e.Name()) || slices.Contains(packageDirs, e.Name()) || skip(path) || s.isItem(path) {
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
// Those in hidden directories and in the rest of the Git work tree follow, as far as there is room, and then those in -o.
func (j *Journal) listOutside() {
	s := j.named.search
	home, state := s.getenv("HOME"), filepath.Dir(filepath.Dir(j.dir))
	dirs, _ := j.itemDirs()
	named, siblings := j.listNamed(), s.spelledSiblings(dirs)
	dirs = slices.DeleteFunc(slices.Concat(dirs, s.namedDirs(), s.listSettings(home)), func(dir string) bool {
		return s.visited[dir] || filepath.IsLocal(dir) || isCommon(dir)
	})
	none := func(string) bool { return false }
	add := func(path string) { s.others = append(s.others, path) }
	s.walk(dirs, none, none, add)

	isForeign := func(dir string) bool {
		abs := dir
		if !filepath.IsAbs(dir) {
			abs = filepath.Join(s.realCwd, dir)
		}
		return s.visited[dir] || s.visited[abs] || s.isOut(abs) || abs == state ||
			filepath.Dir(abs) == home && filepath.Base(abs)[0] == '.' ||
			!filepath.IsAbs(dir) && s.alias(s.alias(dir)) != dir // it leads back down to the working directory
	}
	named = append(named, slices.DeleteFunc(siblings, isForeign)...)
	entered, limit := 0, len(s.others)+maxListed
	s.walk(slices.DeleteFunc(named, isCommon), func(path string) bool { return s.isItem(s.alias(path)) }, func(dir string) bool {
		entered++
		return entered <= maxNamedSubdirs && len(s.others) < limit && !isForeign(dir)
	}, add)
	s.walk(slices.DeleteFunc(append(s.hidden, s.workTreeDirs(home)...), isForeign),
		func(path string) bool { return s.isItem(s.alias(path)) },
		func(dir string) bool { return len(s.others) < maxOthers && !isForeign(dir) },
		func(path string) {
			if len(s.others) < maxOthers {
				s.others = append(s.others, path)
			}
		})
	s.listBelowOut()
	seen := make(map[string]bool, len(s.others))
	s.others = slices.DeleteFunc(s.others, func(path string) (repeated bool) {
		repeated, seen[path] = seen[path], true
		return repeated
	})
}

// workTreeDirs returns the directories above the working directory, up to the root of its Git work tree. A home is no project.
func (s *codeSearch) workTreeDirs(home string) (dirs []string) {
	for dir := s.realCwd; dir != home && dir != filepath.Dir(dir) && !isCommon(dir); dir = filepath.Dir(dir) {
		if !isGone(filepath.Join(dir, ".git")) {
			return dirs
		}
		dirs = append(dirs, s.alias(filepath.Dir(dir)))
	}
	return nil
}
