package untraced

import (
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// origins recognizes the files that tasks name after their items.
type origins struct {
	history  *journal.History
	command  string
	products map[string][]Product
	items    map[string]bool
	stems    map[string][]string // the directories of the items with a name without extensions

	finished map[string]bool // the stems of finished items
	untraced map[string]bool // those of items with an attempt whose files are not known
	consumed map[string]bool // the items that their tasks have changed or deleted
}

// Has reports whether a path was an item of an earlier run.
func (o *origins) Has(path string) bool {
	o.load()
	return o.items[filepath.Clean(path)]
}

// IsConsumed reports whether a path was an item that its task has changed or deleted.
func (o *origins) IsConsumed(path string) bool {
	o.load()
	return o.consumed[filepath.Clean(path)]
}

// IsUntracedOutput reports whether a task without a trace, or one that did not finish, has probably written a path.
func (o *origins) IsUntracedOutput(path string) bool {
	if !o.history.Files || !o.history.ChangedDuringRun(path) {
		return false
	}
	return o.find(path, func(_, stem, _ string) bool { return o.untraced[stem] })
}

func (o *origins) load() {
	if o.items != nil {
		return
	}
	o.items, o.stems = map[string]bool{}, map[string][]string{}
	o.finished, o.untraced, o.consumed = map[string]bool{}, map[string]bool{}, map[string]bool{}
	traced := map[string]bool{}
	add := func(item string) {
		item = filepath.Clean(item)
		if !o.items[item] {
			stem := StemOf(item)
			o.items[item], o.stems[stem] = true, append(o.stems[stem], filepath.Dir(item))
		}
	}
	o.history.Visit(add, func(s *journal.TaskRecord) {
		for _, m := range s.Members {
			add(m.Name)
			o.finished[StemOf(m.Name)] = true
			if !s.Void {
				item := filepath.Clean(m.Name)
				traced[item], o.consumed[item] = len(s.Trace) > 0 && !s.Continued, m.Modified
			}
		}
	})
	for item := range o.items {
		if !traced[item] {
			o.untraced[StemOf(item)] = true
		}
	}
	for _, dirs := range o.stems {
		slices.Sort(dirs)
	}
}

// StemOf returns the name of a file without its directory and extensions.
func StemOf(path string) string { return deps.Stem(filepath.ToSlash(path)) }

// IsUsual reports whether most finished items have got files like those that appeared. Otherwise those are inputs with similar names.
func (o *origins) IsUsual(appeared []string) bool {
	writers, extensions := map[string]bool{}, map[string]bool{}
	for _, path := range appeared {
		o.find(path, func(_, stem, _ string) bool {
			writers[stem], extensions[filepath.Ext(path)] = true, true
			return false
		})
	}
	if len(writers) == 0 {
		return false
	}
	for item, products := range o.products { // the user may have deleted some
		if slices.ContainsFunc(products, func(p Product) bool { return extensions[filepath.Ext(p.Path)] && runpath.IsGone(p.Path) }) {
			writers[StemOf(item)] = true
		}
	}
	return 2*len(writers) > len(o.finished)
}

// spells reports whether the command has a placeholder beside what a name has before or after the stem of an item.
func (o *origins) spells(before, after string) bool {
	after = strings.TrimSuffix(after, filepath.Ext(after))
	spellsBefore := before != "" && strings.Contains(o.command, before+"{")
	spellsAfter := after != "" && strings.Contains(o.command, "}"+after)
	return spellsBefore || spellsAfter
}

// find reports whether a path is named after an item: it, or a directory above it, has the item's stem as a word of its name, and is
// beside the item or in a directory that the command names. accept must accept that division of the name.
func (o *origins) find(path string, accept func(before, stem, after string) bool) bool {
	if o.Has(path) {
		return false
	}
	for path = filepath.Clean(path); path != filepath.Dir(path); path = filepath.Dir(path) {
		dir, base := filepath.Dir(path), filepath.Base(path)
		starts, ends := []int{0}, []int{len(base)}
		for i, r := range base {
			if isSeparator(r) {
				starts, ends = append(starts, i+len(string(r))), append(ends, i)
			}
		}
		for _, start := range starts {
			for _, end := range ends {
				if start < end && o.writesTo(dir, o.stems[base[start:end]]) && accept(base[:start], base[start:end], base[end:]) {
					return true
				}
			}
		}
	}
	return false
}

// writesTo reports whether the task of an item in one of itemDirs is likely to write to dir.
func (o *origins) writesTo(dir string, itemDirs []string) bool {
	if len(itemDirs) == 0 {
		return false
	}
	_, isBesideItem := slices.BinarySearch(itemDirs, dir)
	if isBesideItem || dir == "." {
		return true
	}
	return slices.ContainsFunc(strings.Split(filepath.ToSlash(dir), "/"), func(name string) bool {
		return name != "" && (strings.Contains(o.command, " "+name+"/") || strings.Contains(o.command, "/"+name+"/"))
	})
}

// isSeparator reports whether a character ends a word of a file's name.
func isSeparator(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }

// IsByUntracedTask reports whether a path is named after an item that had no trace. Unless such files are usual, the command must spell
// out the rest of the name.
func (o *origins) IsByUntracedTask(path string, usual bool) bool {
	return o.find(path, func(before, stem, after string) bool { return o.untraced[stem] && (usual || o.spells(before, after)) })
}
