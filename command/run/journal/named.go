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
	search   *codeSearch
	listings map[string][]string // of large directories
	sets     map[string]namedSet // large ones
	tooLarge examples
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
		case err != nil:
		case info.IsDir():
			s.several, files = true, n.addTree(files, n.search.clean(match), &s)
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
	n.search.markCompared(s.targets...)
	for _, f := range s.files {
		n.search.markCompared(f.path)
	}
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
			if s.entries++; s.entries > maxListed {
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
	if dir != "." && !n.search.isListable(dir) { // such as the root
		return files
	}
	for _, name := range n.list(dir, s) {
		file := filepath.Join(dir, name)
		if name[0] == '.' || slices.Contains(packageDirs, name) || n.search.isItem(file) || n.search.isOut(file) {
			continue
		}
		if s.entries++; s.entries > maxListed { // this also ends cycles of links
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

// namedKey identifies a path of Plan.Named.
type namedKey struct{ item, index int32 }

// noteOutputs notes the named files that the earlier task of an item has created.
func (j *Journal) noteOutputs(m member, item int) {
	for _, f := range m.Named {
		if f.Written && !f.Edited {
			j.existed[namedKey{int32(item), int32(f.Index)}] = false
		}
	}
}

// findExisting notes the other named files that exist before their tasks run. Tasks probably only read them.
func (j *Journal) findExisting() {
	for item, state := range j.states {
		if state != Pending {
			continue
		}
		for i, glob := range j.namedGlobs(item) {
			key := namedKey{int32(item), int32(i)}
			if _, isOutput := j.existed[key]; !isOutput && !pattern.HasMeta(glob, 0) && isInput(unescape(glob)) &&
				!slices.Contains(j.plan.Paths(item), unescape(glob)) {
				if _, isTarget := j.targets(item)[j.named.search.clean(unescape(glob))]; !isTarget {
					j.existed[key] = true
				}
			}
		}
	}
}

// stampNamed returns the state of the files that the command derives from an item.
func (j *Journal) stampNamed(item int) (named []namedFile) {
	for i, glob := range j.namedGlobs(item) {
		if s := j.named.find(glob); s.count > 0 || s.several {
			changed := s.changed > j.started
			named = append(named, namedFile{int64(i), s.count, s.stale || changed, changed && j.existed[namedKey{int32(item), int32(i)}],
				s.read(stamp{})})
		}
	}
	return named
}

// hasSameNamed compares the files that the command derives from an item with their state after its task, and refreshes their stamps.
// Tasks of the same list may share a file. But if the item was unlisted meanwhile, another task has replaced its result.
func (r *revision) hasSameNamed(m *member, item int, earlier *success) bool {
	unlisted := earlier.Unlisted
	if path, ok := r.dependents[item]; ok {
		r.derived.add(path)
		return false
	}
	var targets map[string]bool
	if unlisted {
		targets = r.targets(item)
	}
	globs := r.namedGlobs(item)
	for path, appends := range targets { // those without placeholders have no stamp
		isNamed := slices.ContainsFunc(globs, func(glob string) bool { return r.named.search.clean(unescape(glob)) == path })
		if !isNamed && !appends && !r.plan.Files && fileSize(path) > 0 {
			r.derived.add(path)
			return false
		}
	}
	for i, glob := range globs {
		old := &namedFile{}
		if k := slices.IndexFunc(m.Named, func(f namedFile) bool { return f.Index == int64(i) }); k >= 0 {
			old = &m.Named[k]
		}
		s := r.named.find(glob)
		now := s.read(old.Stamp)
		mayShare := !unlisted || s.several && r.plan.Files || targets[r.named.search.clean(unescape(glob))]
		byUser := now.Content != old.Stamp.Content && r.hasUserChange(glob, s.all, earlier.Run)
		switch {
		case now.Content == old.Stamp.Content && old.Edited:
			r.shared[unescape(glob)] = true
		case now.Content == old.Stamp.Content, s.entries > maxListed:
		case old.Written && m.Modified && (!byUser || !s.several): // an output is not worth modifying the item twice
		case old.Written && mayShare && !byUser && s.count >= old.Count &&
			slices.ContainsFunc(r.earlier.Runs, func(p period) bool { return p.has(s.changed) }):
			if old.Edited = !r.isTarget(item, unescape(glob)); old.Edited { // later tasks wrote to it too, as to a log
				r.shared[unescape(glob)] = true
			}
		case isDir(unescape(glob)):
			r.derived.add(filepath.Join(unescape(glob), "*"))
			return false
		default:
			r.derived.add(unescape(glob))
			return false
		}
		old.Stamp, old.Count = now, s.count
	}
	return true
}
