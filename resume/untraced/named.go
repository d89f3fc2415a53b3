package untraced

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/pattern"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// maxReread is the number of entries up to which a directory or glob is read again after each task. Larger ones are read once in a run,
// because all items may share them.
const maxReread = 64

// NamedSet is what a glob of Plan.Named stands for.
type NamedSet struct {
	stamp.Set
	All     []stamp.File // files, also if there are several
	Several bool         // it is a directory or has wildcards, so its files are not read
	Stale   bool         // tasks may have changed it since it was listed
	Count   int64        // of its files
	Entries int          // that were visited, other than items
}

// NamedFinder expands the globs of Plan.Named.
type NamedFinder struct {
	paths    *runpath.Paths
	listings map[string][]string // of large directories
	sets     map[string]NamedSet // large ones
	TooLarge []string            // the paths with more than MaxListed entries
}

// NewNamedFinder returns a finder that has listed nothing yet.
func NewNamedFinder(p *runpath.Paths) *NamedFinder {
	return &NamedFinder{paths: p, listings: map[string][]string{}, sets: map[string]NamedSet{}}
}

// Find returns the present files of a glob.
func (n *NamedFinder) Find(glob string) NamedSet {
	s, ok := n.sets[glob]
	if ok {
		return s
	}
	s.Several = pattern.HasMeta(glob, 0)
	var files []string
	for _, match := range n.expand(glob, &s) {
		switch info, target, err := stamp.StatTarget(match); {
		case err != nil, n.paths.IsIgnored(match):
		case info.IsDir():
			s.Several = true
			files = n.addTree(files, n.paths.Clean(match), &s)
		case info.Mode().IsRegular() && !s.Several:
			s.AddFile(match, target, info)
		case runpath.IsInput(match):
			files = append(files, match)
		}
	}
	if s.Entries > runpath.MaxListed {
		n.TooLarge = append(n.TooLarge, shellscript.Unescape(glob))
	} else if len(files) > 0 {
		s.Set = stamp.Stat(files, false)
	}
	s.All, s.Count = s.Files, int64(len(s.Files))
	if s.Several {
		for _, f := range s.Files {
			s.Stamp.Content = deps.Mix(s.Stamp.Content, f.Inode)
		}
		s.Files = nil
	}
	if s.Entries > maxReread || (s.Stale && !pattern.HasMeta(glob, 0)) {
		s.Stale = true
		n.sets[glob] = s
	}
	return s
}

// Read returns the complete stamp.
func (s *NamedSet) Read(known stamp.Stamp) stamp.Stamp {
	if s.Several {
		return s.Stamp
	}
	return s.Set.Read(known, false)
}

// expand returns the paths that a glob may match. Its cost does not grow with the names that lack its prefix.
func (n *NamedFinder) expand(glob string, s *NamedSet) (matches []string) {
	if !pattern.HasMeta(glob, 0) {
		return []string{shellscript.Unescape(glob)}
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
			s.Entries++
			if s.Entries > runpath.MaxListed {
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
func (n *NamedFinder) addTree(files []string, dir string, s *NamedSet) []string {
	if dir != "." && !n.paths.IsListable(dir) { // such as the root
		return files
	}
	for _, name := range n.list(dir, s) {
		file := filepath.Join(dir, name)
		if n.paths.IsExcluded(file) {
			continue
		}
		s.Entries++
		if s.Entries > runpath.MaxListed { // this also ends cycles of links
			break
		}
		if runpath.IsDir(file) {
			files = n.addTree(files, file, s)
		} else if runpath.IsInput(file) {
			files = append(files, file)
		}
	}
	return files
}

// list returns the sorted names in a directory.
func (n *NamedFinder) list(dir string, s *NamedSet) []string {
	names, ok := n.listings[dir]
	if !ok {
		entries, _ := os.ReadDir(dir) // tasks cannot read it either
		for _, e := range entries {
			names = append(names, e.Name())
		}
	}
	if len(names) > maxReread {
		n.listings[dir], s.Stale = names, true
	}
	return names
}

// Version changes with any write to the files.
func (s *NamedSet) Version() uint64 { return deps.Mix(s.Stamp.Visible, uint64(s.Changed)) }
