package project

import (
	"maps"
	"slices"
	"strings"
)

// maxSharedValues limits the files that ShareValues adds to the copy of each slot.
var maxSharedValues = usage{2_000, maxPrivateBytes}

// AddOwn is AddItem for the files that a word of one partition's command names. If there are more than limit, all tasks get them.
func (t *Tree) AddOwn(word, glob, item string, limit int) (own []string, err error) {
	paths, err := t.NoteOwn(word, glob, item)
	for _, p := range paths {
		var added []string
		switch {
		case err != nil:
		case len(paths) > limit:
			err = t.addForAll(p, Shared)
		default:
			added, err = t.AddItem(p)
		}
		own = append(own, added...)
	}
	return own, err
}

// NoteOwn returns the paths for AddOwn, and keeps them out of the project. Call it for the partitions that are finished, so that the others
// see the same as in a run of all. A directory that contains the partition's item, such as {//}, is only created.
func (t *Tree) NoteOwn(word, glob, item string) ([]string, error) {
	paths, err := t.find(word, glob)
	paths = slices.DeleteFunc(paths, func(p string) bool { return strings.HasPrefix(t.path(item), t.realDir(p)+"/") })
	for _, p := range paths {
		if !t.omitted[p] && !t.SendsToAll(p) {
			t.values[p], t.values[t.realDir(p)] = true, true
		}
	}
	return paths, err
}

// ShareValues gives all tasks the small ones of the files of AddOwn and NoteOwn. These are often settings that include each other.
func (t *Tree) ShareValues() error {
	for _, p := range fitting(maps.Keys(t.values), maxSharedValues, func(p string, room usage) usage {
		return t.measure(t.realDir(p), room, func(string) bool { return false })
	}) {
		if err := t.addForAll(p, Private); err != nil {
			return err
		}
		delete(t.values, p)
	}
	return nil
}
