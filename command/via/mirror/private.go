package mirror

import (
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

// Ignored and hidden files are private: they are not sent, unless Git tracks them or the command names them. Unlike those of .sheafignore,
// they are fetched, since many projects ignore their results. Whatever the manifest has stays synchronized, or tasks would read stale
// copies. So only the plans need to know them.

// maxEmptyDirs is how many ignored directories are created on the host, the highest first. Tasks may write to them.
const maxEmptyDirs = 200

// IsPrivate reports whether a path of the user's listing is private.
func (s *Scan) IsPrivate(p string) bool { return s.private[p] }

func (s *Scan) findPrivate(named Selection) error {
	rules, err := ignore.Open(s.root)
	s.private = map[string]bool{}
	repositories, ignoredDirs := []string{""}, []string{}
	for _, p := range slices.Sorted(maps.Keys(s.Listing)) { // a directory precedes its content
		kind, name := s.Listing[p].Kind, filepath.Join(s.root, p)
		if kind == Ignored || err != nil {
			continue
		}
		isSheafs := path.Base(p) == ignore.OwnFile || path.Base(p) == workdir.StateDir
		if s.private[parent(p)] || !isSheafs && rules.IsPrivate(name, kind == Dir) {
			s.private[p] = true
		}
		if kind == Dir && !s.private[p] {
			err = rules.Load(name)
		}
		if kind == Dir && !s.private[p] && s.Listing[p+"/.git"].Kind != Absent {
			repositories = append(repositories, p)
		}
		if kind == Dir && s.private[p] && !strings.Contains("/"+p, "/.") {
			ignoredDirs = append(ignoredDirs, p)
		}
	}
	if err != nil || len(s.private) == 0 {
		return err
	}
	slices.SortStableFunc(ignoredDirs, func(a, b string) int { return strings.Count(a, "/") - strings.Count(b, "/") })
	for _, dir := range ignoredDirs[:min(len(ignoredDirs), maxEmptyDirs)] {
		s.publish(dir)
	}
	for _, dir := range repositories {
		for _, name := range ignore.TrackedPrivate(filepath.Join(s.root, dir)) {
			s.publish(path.Join(dir, name))
		}
	}
	s.publishNamed(named)
	for _, p := range s.Rules.Listed {
		s.publish(p)
	}
	for p := range s.private { // a database is incomplete without its journals
		if database := sheaf.JournalOf(p); s.Listing[database].Kind == File && !s.private[database] {
			delete(s.private, p)
		}
	}
	return nil
}

// publish lets a path travel, with the directories that lead to it.
func (s *Scan) publish(p string) {
	for ; p != ""; p = parent(p) {
		delete(s.private, p)
	}
}

// publishNamed lets all that the command names travel, with the files that are named after its items, such as a.bam.bai for a.bam.
func (s *Scan) publishNamed(named Selection) {
	whole, stems := map[string]bool{}, map[string]bool{}
	var globs []string
	for _, p := range slices.Concat(named.With, named.Items, named.Words) {
		if whole[p] = p != named.Out; s.Listing[p].Kind == Absent && strings.ContainsAny(p, "*?[") {
			globs = append(globs, p)
		}
	}
	for _, p := range named.Items {
		stems[path.Join(parent(p), deps.Stem(p))] = true
	}
	for _, p := range slices.Collect(maps.Keys(s.private)) {
		isNamed := s.Listing[p].Kind == File && stems[path.Join(parent(p), deps.Stem(p))]
		for above := p; above != "" && !isNamed; above = parent(above) {
			isNamed = whole[above] || slices.ContainsFunc(globs, func(glob string) bool {
				matches, _ := path.Match(glob, above) // a malformed one names nothing
				return matches && strings.Count("/"+glob, "/.") == strings.Count("/"+above, "/.")
			})
		}
		if isNamed {
			s.publish(p)
		}
	}
}

// isUnsent reports whether a private path stays here.
func (s State) isUnsent(p string) bool {
	if s.IsPrivate == nil || !s.IsPrivate(p) {
		return false
	}
	r := s.Manifest[p]
	return r.Here.Kind == Absent || r.Here.Kind == Stale // after a conflict, the user's version has never travelled
}

// Unsent returns the user's files that the host lacks, although they are not absent on purpose: private ones, and secrets.
func (s *Scan) Unsent(state State) (paths []string) {
	for p, stat := range s.Listing {
		name, isSecret := path.Base(p), false
		if stat.Kind == Ignored && !s.ignores.Matches(p, false) && !s.ignores.Matches(p, true) {
			isSecret = ignore.HasSecretName(name) || s.keys[p]
		}
		isOutput := s.out != "" && IsWithin(p, s.out)
		if !isOutput && !deps.IsNoise(name) && (isSecret || stat.Kind != Dir && s.class(p, false) == Travels && state.isUnsent(p)) {
			paths = append(paths, p)
		}
	}
	slices.Sort(paths)
	return paths
}

// Displaces reports whether an output on the host takes the path of a file that was not sent. That file has to move aside.
func (s State) Displaces(p string) bool {
	isOutput := slices.ContainsFunc(s.Outs, func(out string) bool { return strings.HasPrefix(p, out) })
	return isOutput && s.Here[p].Kind == File && s.There[p].Kind == File && s.Manifest[p] == Record{} && s.isUnsent(p)
}

// WithinItems returns those of some paths that are below an item.
func (s *Scan) WithinItems(paths []string) (within phrase.Examples) {
	for _, p := range paths {
		dir := parent(p)
		for dir != "" && !s.items[dir] {
			dir = parent(dir)
		}
		if dir != "" {
			within.Add(p)
		}
	}
	return within
}
