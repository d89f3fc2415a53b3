package project

import (
	"cmp"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// usage is an amount of files.
type usage struct {
	files int
	bytes int64
}

func (u usage) plus(v usage) usage    { return usage{u.files + v.files, u.bytes + v.bytes} }
func (u usage) minus(v usage) usage   { return usage{u.files - v.files, u.bytes - v.bytes} }
func (u usage) fits(limit usage) bool { return u.files <= limit.files && u.bytes <= limit.bytes }

// measure returns the usage of a file or directory. It stops with more than limit if it finds that, a link to a directory, something
// unreadable, or a path that is rejected.
func (t *Tree) measure(p string, limit usage, rejected func(p string) bool) (need usage) {
	err := filepath.WalkDir(t.Local(p), func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := os.Stat(name)
		if err != nil {
			return err
		}
		need.files++
		if !info.IsDir() {
			need.bytes += info.Size()
		}
		isLinkToDir := info.IsDir() != e.IsDir()
		isUnreadable := info.Mode().IsRegular() && !CanOpen(name, os.O_RDONLY)
		if !need.fits(limit) || isLinkToDir || isUnreadable || rejected(t.literalPath(name)) {
			return errTooMany
		}
		return nil
	})
	if err != nil {
		need.files = limit.files + 1
	}
	return need
}

// fitting returns the paths that fit within a limit. Those with one extension below one top directory are taken all or not at all, the
// smallest such set first: a program that counts or adds up a part of them would notice nothing.
func fitting(paths iter.Seq[string], limit usage, measure func(p string, limit usage) usage) (taken []string) {
	sets := map[string][]string{}
	for p := range paths {
		top, _, _ := strings.Cut(strings.TrimLeft(path.Dir(p), "./"), "/")
		key := top + "/" + path.Ext(p)
		sets[key] = append(sets[key], p)
	}
	needs := map[string]usage{}
	for key, set := range sets {
		if len(set) > limit.files {
			continue
		}
		var need usage
		for _, p := range set {
			need = need.plus(measure(p, limit.minus(need)))
			if !need.fits(limit) {
				break
			}
		}
		if need.fits(limit) {
			needs[key] = need
		}
	}
	bySize := func(a, b string) int { return cmp.Or(cmp.Compare(needs[a].bytes, needs[b].bytes), cmp.Compare(a, b)) }
	for _, key := range slices.SortedFunc(maps.Keys(needs), bySize) {
		if needs[key].fits(limit) {
			slices.Sort(sets[key])
			taken, limit = append(taken, sets[key]...), limit.minus(needs[key])
		}
	}
	return taken
}
