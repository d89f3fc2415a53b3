package journal

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/pattern"
)

// maxReread is the number of entries up to which a directory or glob is read again after each task. Larger ones are read once in a run,
// because all items may share them.
const maxReread = 64

// namedSet is what a glob of Plan.Named stands for.
type namedSet struct {
	fileSet
	all     []setFile // files, also if there are several
	several bool      // it is a directory or has wildcards, so its files are not read
	stale   bool      // tasks may have changed it since it was listed
	count   int64     // of its files
	entries int       // that were visited, other than items
}

// namedFinder expands the globs of Plan.Named.
type namedFinder struct {
	paths    *paths
	listings map[string][]string // of large directories
	sets     map[string]namedSet // large ones
	tooLarge examples
}

func newNamedFinder(p *paths) *namedFinder {
	return &namedFinder{paths: p, listings: map[string][]string{}, sets: map[string]namedSet{}}
}

func (n *namedFinder) find(glob string) namedSet {
	s, ok := n.sets[glob]
	if ok {
		return s
	}
	s.several = pattern.HasMeta(glob, 0)
	var files []string
	for _, match := range n.expand(glob, &s) {
		switch info, target, err := statTarget(match); {
		case err != nil, n.paths.isIgnored(match):
		case info.IsDir():
			s.several = true
			files = n.addTree(files, n.paths.clean(match), &s)
		case info.Mode().IsRegular() && !s.several:
			s.addFile(match, target, info)
		case isInput(match):
			files = append(files, match)
		}
	}
	if s.entries > maxListed {
		n.tooLarge.add(unescape(glob))
	} else if len(files) > 0 {
		s.fileSet = statFiles(files, false)
	}
	s.all, s.count = s.files, int64(len(s.files))
	if s.several {
		for _, f := range s.files {
			s.stamp.Content = mix(s.stamp.Content, f.inode)
		}
		s.files = nil
	}
	if s.entries > maxReread || (s.stale && !pattern.HasMeta(glob, 0)) {
		s.stale = true
		n.sets[glob] = s
	}
	return s
}

func (s *namedSet) read(known stamp) stamp {
	if s.several {
		return s.stamp
	}
	return s.fileSet.read(known, false)
}

func unescape(glob string) string {
	if !strings.Contains(glob, `\`) {
		return glob
	}
	return escapedCharacter.ReplaceAllString(glob, "$1")
}

// expand returns the paths that a glob may match. Its cost does not grow with the names that lack its prefix.
func (n *namedFinder) expand(glob string, s *namedSet) (matches []string) {
	if !pattern.HasMeta(glob, 0) {
		return []string{unescape(glob)}
	}
	dirs, base := path.Split(strings.TrimRight(glob, "/"))
	prefix := base[:strings.IndexAny(base+"*", `*?[\`)]
	base = strings.ReplaceAll(base, "[!", "[^")
	for _, dir := range n.expand(dirs, s) {
		names := n.list(filepath.Clean(dir), s)
		first, _ := slices.BinarySearch(names, prefix)
		for _, name := range names[first:] {
			if !strings.HasPrefix(name, prefix) {
				break
			}
			s.entries++
			if s.entries > maxListed {
				return nil
			}
			isMatch, _ := path.Match(base, name) // an invalid glob matches nothing
			isHidden := name[0] == '.' && prefix == ""
			if isMatch && !isHidden {
				matches = append(matches, filepath.Join(dir, name))
			}
		}
	}
	return matches
}

// addTree adds the files below a directory, except for items and -o.
func (n *namedFinder) addTree(files []string, dir string, s *namedSet) []string {
	if dir != "." && !n.paths.isListable(dir) { // such as the root
		return files
	}
	for _, name := range n.list(dir, s) {
		file := filepath.Join(dir, name)
		if n.paths.isExcluded(file) {
			continue
		}
		s.entries++
		if s.entries > maxListed { // this also ends cycles of links
			break
		}
		if isDir(file) {
			files = n.addTree(files, file, s)
		} else if isInput(file) {
			files = append(files, file)
		}
	}
	return files
}

// list returns the sorted names in a directory.
func (n *namedFinder) list(dir string, s *namedSet) []string {
	names, ok := n.listings[dir]
	if !ok {
		entries, _ := os.ReadDir(dir) // tasks cannot read it either
		for _, e := range entries {
			names = append(names, e.Name())
		}
	}
	if len(names) > maxReread {
		n.listings[dir], s.stale = names, true
	}
	return names
}
