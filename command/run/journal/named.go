package journal

import (
	"fmt"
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

func newNamedFinder(p *paths) namedFinder {
	return namedFinder{paths: p, listings: map[string][]string{}, sets: map[string]namedSet{}}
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
			s.several, files = true, n.addTree(files, n.paths.clean(match), &s)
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
	if s.entries > maxReread || s.stale && !pattern.HasMeta(glob, 0) {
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
		for i, _ := slices.BinarySearch(names, prefix); i < len(names) && strings.HasPrefix(names[i], prefix); i++ {
			s.entries++
			if s.entries > maxListed {
				return nil
			}
			if ok, _ := path.Match(base, names[i]); ok && (names[i][0] != '.' || prefix != "") { // an invalid glob matches nothing
				matches = append(matches, filepath.Join(dir, names[i]))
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
		if name[0] == '.' || slices.Contains(packageDirs, name) || n.paths.isItem(file) || n.paths.isOut(file) || n.paths.isIgnored(file) {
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

func (j *Journal) namedGlobs(item int) []string {
	if j.plan.Named == nil {
		return nil
	}
	return j.plan.Named(item)
}

// stampNamed returns the state of the files that the command derives from an item. overtaken says that its task ran on copies, and that
// the user has changed one of them since.
func (j *Journal) stampNamed(item int) (named []namedFile, overtaken bool) {
	for i, glob := range j.namedGlobs(item) {
		if s := j.named.find(glob); s.count > 0 || s.several {
			named = append(named, namedFile{int64(i), s.count, s.stale || s.changed > j.started, s.read(stamp{})})
			overtaken = overtaken || s.changed > j.started && j.hasUserChange(s.all)
		}
	}
	return named, overtaken
}

// compareNamed compares the files that the command derives from an item with their state after its task, and refreshes their stamps.
// Tasks of the same list may share a file. But if the item was unlisted meanwhile, another task has replaced its result.
func (r *revision) compareNamed(s *success, m *member, item int) (reason string) {
	for i, glob := range r.namedGlobs(item) {
		old := &namedFile{}
		if k := slices.IndexFunc(m.Named, func(f namedFile) bool { return f.Index == int64(i) }); k >= 0 {
			old = &m.Named[k]
		}
		set := r.named.find(glob)
		now := set.read(old.Stamp)
		mayShare := !s.Unlisted || set.several && r.plan.Files
		switch {
		case now.Content == old.Stamp.Content, set.entries > maxListed, r.paths.isIgnored(unescape(glob)):
		case old.Written && m.Modified: // an output is not worth modifying the item twice
		case old.Written && mayShare && set.count >= old.Count && r.isByTasks(&set): // later tasks wrote to it too, as to a log
		default:
			return fmt.Sprintf("%q changed", filepath.Clean(unescape(glob)))
		}
		old.Stamp, old.Count = now, set.count
	}
	return ""
}

// isByTasks reports whether tasks may have made the last change to a set.
func (r *revision) isByTasks(set *namedSet) bool {
	isLast := func(f setFile) bool { return f.changed == set.changed && r.writers.Has(r.paths.Resolve(f.path)) }
	return slices.ContainsFunc(r.earlier.Runs, func(p period) bool {
		return p.mayHaveWritten(set.changed) || p.has(set.changed) && slices.ContainsFunc(set.all, isLast)
	})
}
