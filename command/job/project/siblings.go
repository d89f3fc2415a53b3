package project

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// AddSiblings is AddItem for up to limit small files that are named after an item and lie beside it, such as a.log for a.txt, and that do
// not travel otherwise. A task may append to them.
func (b *Builder) AddSiblings(item string, limit int) (own []string) {
	dir, name := path.Split(b.tree.PathOf(item))
	byStem := b.listSiblings(dir)
	for _, p := range b.tree.JournalsOf(dir + name) {
		added, _ := b.AddItem(p) // one that is missing is noticed when the database comes back
		if len(own) < limit {
			own = append(own, added...)
		}
	}
	for _, p := range slices.Compact(slices.Concat(byStem[stem(name)], byStem[name])) {
		if len(own) >= limit || slices.Contains(own, p) || !b.mayTravelAsSibling(p) {
			continue
		}
		added, _ := b.AddItem(p) // it has just been found
		own = append(own, added...)
		b.tree.partitionPaths[p] = true
	}
	return own
}

func stem(name string) string { return strings.TrimSuffix(name, path.Ext(name)) }

// listSiblings returns the regular files in a directory that do not travel, by their stems.
func (b *Builder) listSiblings(dir string) map[string][]string {
	if byStem, known := b.siblings[dir]; known {
		return byStem
	}
	byStem := map[string][]string{}
	list, _ := os.ReadDir(b.tree.Local(dir)) // the task does not have to read it
	for _, e := range list {
		p, key := dir+e.Name(), stem(e.Name())
		_, travels := b.tree.entries[p]
		if !travels && !b.tree.omitted[p] && e.Type().IsRegular() && key != "" {
			byStem[key] = append(byStem[key], p)
		}
	}
	b.siblings[dir] = byStem
	return byStem
}

func (b *Builder) mayTravelAsSibling(p string) bool {
	name := b.tree.Local(p)
	info, err := os.Lstat(name)
	if err != nil || info.Size() > maxPrivateBytes || b.tree.IsStream(info) {
		return false
	}
	return !b.tree.ownRules.IsSecret(name, info) && !b.tree.isForbidden(p, false) && CanOpen(name, os.O_RDONLY)
}

// addIgnoredJournals adds the ignored journals of the databases that all tasks get.
func (b *Builder) addIgnoredJournals() error {
	for _, p := range b.journals {
		database, sent := b.tree.entries[sheaf.JournalOf(p)]
		isSentToAll := sent && database.Layer != Own && database.Mode.IsRegular()
		if !isSentToAll || b.tree.isForbidden(p, false) {
			continue
		}
		if err := b.addForAll(p, Private); err != nil {
			return err
		}
	}
	return nil
}
