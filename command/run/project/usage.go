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

func (u usage) plus(v usage) usage   { return usage{u.files + v.files, u.bytes + v.bytes} }
func (u usage) minus(v usage) usage  { return usage{u.files - v.files, u.bytes - v.bytes} }
func (u usage) fits(room usage) bool { return u.files <= room.files && u.bytes <= room.bytes }

// measure returns the usage of a file or directory. It stops with more than room if it finds that, a link to a directory, something
// unreadable, or a path that is rejected.
func (t *Tree) measure(p string, room usage, rejected func(p string) bool) (need usage) {
	err := filepath.WalkDir(t.local(p), func(name string, e fs.DirEntry, err error) error {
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
		if !need.fits(room) || info.IsDir() != e.IsDir() || info.Mode().IsRegular() && !canOpen(name, os.O_RDONLY) ||
			rejected(t.literalPath(name)) {
			return errTooMany
		}
		return nil
	})
	if err != nil {
		need.files = room.files + 1
	}
	return need
}

// fitting returns the paths for which there is room. Those with one extension below one top directory are taken all or not at all, the
// smallest such set first: a program that counts or adds up a part of them would notice nothing.
func fitting(paths iter.Seq[string], room usage, measure func(p string, room usage) usage) (taken []string) {
	sets := map[string][]string{}
	for p := range paths {
		top, _, _ := strings.Cut(strings.TrimLeft(path.Dir(p), "./"), "/")
		key := top + "/" + path.Ext(p)
		sets[key] = append(sets[key], p)
	}
	needs := map[string]usage{}
	for key, set := range sets {
		var need usage
		for i := 0; i < len(set) && len(set) <= room.files && need.fits(room); i++ {
			need = need.plus(measure(set[i], room.minus(need)))
		}
		if len(set) <= room.files && need.fits(room) {
			needs[key] = need
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(needs), func(a, b string) int {
		return cmp.Or(cmp.Compare(needs[a].bytes, needs[b].bytes), cmp.Compare(a, b))
	}) {
		if needs[key].fits(room) {
			slices.Sort(sets[key])
			taken, room = append(taken, sets[key]...), room.minus(needs[key])
		}
	}
	return taken
}
