package journal

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/zeebo/xxh3"
)

// unknownFormat is the note about the items that OnlyFailed skips.
const unknownFormat = "skipping %s that the earlier run did not have"

// Amend returns the paths or lines that a run from nothing would have found, given those that were found now: without the files that tasks
// wrote, and with the items that tasks deleted. For OnlyFailed it returns the list of the earlier run. gone has the paths among them that
// are finished, but no longer exist.
func (j *Journal) Amend(found []string) (amended []string, gone map[string]bool, err error) {
	h := &j.earlier
	if j.opts.Mode == All || h.file == nil || !h.Files && j.opts.Mode == Resume {
		return found, nil, nil
	}
	listed := make(map[uint64]bool, len(found)) // true if the earlier list has it too
	for _, n := range found {
		listed[xxh3.HashString(n)] = false
	}
	var missing []string
	overlaps, usesOut := len(found) == 0, false
	absent := map[string]bool{}
	j.restored, j.spent = map[string]bool{}, map[string]bool{}
	finished := map[string]bool{} // of the absent ones
	h.visit(func(n string) {
		if _, ok := listed[xxh3.HashString(n)]; ok {
			listed[xxh3.HashString(n)], overlaps = true, true
		} else {
			missing, absent[n] = append(missing, n), true
		}
	}, func(s *success) {
		usesOut = usesOut || len(s.Outputs) > 0 && filepath.Clean(j.opts.Code.OutDir) != "."
		spent := !slices.ContainsFunc(s.Members, func(m member) bool { return !m.isDeleted() })
		for _, m := range s.Members {
			if absent[m.Name] && !s.Void {
				finished[m.Name] = true
			}
			known := absent[m.Name] || listed[xxh3.HashString(m.Name)]
			if known && h.Files && !s.Void && (m.isDeleted() || j.opts.Mode == OnlyFailed) && isGone(m.Name) {
				j.restored[m.Name], j.spent[m.Name] = true, spent
			}
		}
	})
	if j.opts.Mode == OnlyFailed && !overlaps && len(j.restored) == 0 { // as when the shell has expanded another glob
		return nil, nil, noEarlierRun()
	}
	var deleted, unfinished examples
	for _, n := range missing {
		if !j.restored[n] && h.Files && isGone(n) {
			if finished[n] {
				deleted.add(n)
			} else {
				unfinished.add(n)
			}
			delete(absent, n)
		} else if !j.restored[n] && j.opts.Mode != OnlyFailed {
			delete(absent, n)
		}
	}
	j.notes = deleted.appendTo(j.notes, "cannot find %s of the earlier run; any files that their tasks wrote remain", "item")
	j.warnings = unfinished.appendTo(j.warnings,
		"cannot find %s that the earlier run did not finish; their tasks may have moved or deleted them halfway", "item")
	skipped := j.skipNew(found, listed, usesOut)
	if len(skipped) == 0 && len(absent) == 0 {
		return found, j.restored, nil
	}
	// A missing item follows the item that it followed before, and any new ones that sort before it.
	next, order := 0, strings.Compare
	if j.opts.Order != nil && len(absent) > 0 {
		added := slices.DeleteFunc(slices.Clone(found), func(n string) bool { return listed[xxh3.HashString(n)] })
		if len(added) > 0 {
			order = j.opts.Order(append(added, missing...))
		}
	}
	advance := func(while func(n string, known bool) bool) {
		for ; next < len(found) && (skipped[next] || while(found[next], listed[xxh3.HashString(found[next])])); next++ {
			if !skipped[next] {
				amended = append(amended, found[next])
			}
		}
	}
	passed := map[string]bool{}
	h.visit(func(earlier string) {
		if !absent[earlier] {
			passed[earlier] = true
			return
		}
		advance(func(n string, known bool) bool { return passed[n] || !known && order(n, earlier) < 0 })
		amended = append(amended, earlier)
	}, nil)
	advance(func(string, bool) bool { return true })
	return amended, j.restored, nil
}

func isGone(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// skipNew returns the new items that must not run. Tasks that write to {out} are not taken for the writers of any.
func (j *Journal) skipNew(found []string, listed map[uint64]bool, usesOut bool) map[int]bool {
	skipped := map[int]bool{}
	var written, unrelated, added examples
	var appeared []int
	for i, n := range found {
		switch {
		case listed[xxh3.HashString(n)]:
		case j.opts.Mode == OnlyFailed:
			skipped[i], j.unknown = true, append(j.unknown, n)
			added.add(n)
		case j.earlier.changedDuringRun(n):
			appeared = append(appeared, i)
		}
	}
	origins := j.origins()
	usual := !usesOut && origins.isUsual(found, appeared)
	for _, i := range appeared {
		switch n := found[i]; {
		case !usesOut && origins.find(n, func(before, _, after string) bool { return usual || origins.spells(before, after) }):
			skipped[i] = true
			written.add(n)
		case !origins.has(n) && (!usesOut || j.earlier.ended || origins.explain(n)): // the end of a killed run is a guess
			unrelated.add(n)
		}
	}
	j.notes = added.appendTo(j.notes, unknownFormat, "item")
	j.notes = written.appendTo(j.notes,
		"skipping %s that tasks probably wrote (named after an item, and new during a run); touch one to make it an item", "file")
	j.warnings = unrelated.appendTo(j.warnings,
		"%s appeared during an earlier run or just after it; if tasks wrote them, use a narrower glob", "new item")
	return skipped
}

// changedDuringRun reports whether a file was last written while this command ran, and maybe by a task. Some programs set the
// modification time of their output, and chmod sets the change time.
func (h *history) changedDuringRun(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	_, changed := inodeState(info)
	return slices.ContainsFunc(h.Runs, func(p period) bool {
		return (p.has(changed) || p.has(info.ModTime().UnixNano())) && (!h.copies.runs[p.Start] || h.copies.returnedAt(path) != 0)
	})
}

func (p period) has(t int64) bool { return p.Start < t && t <= p.End }

// origins recognizes the files that tasks name after their items.
type origins struct {
	history *history
	command string
	items   map[string]bool
	stems   map[string][]string // the directories of the items with a name without extensions

	search    *codeSearch
	finished  map[string]bool            // the stems of finished items
	rewritten map[uint64]map[string]bool // the stems that files of a kind are named after, if those changed during a run
}

func (j *Journal) origins() *origins {
	return &origins{history: &j.earlier, search: j.search, command: strings.Join(j.opts.Code.Command, " ")}
}

// has reports whether a path was an item of an earlier run.
func (o *origins) has(path string) bool {
	if o.items == nil {
		o.items, o.stems = map[string]bool{}, map[string][]string{}
		add := func(item string) {
			if item = filepath.Clean(item); !o.items[item] {
				stem := stemOf(item)
				o.items[item], o.stems[stem] = true, append(o.stems[stem], filepath.Dir(item))
			}
		}
		o.history.visit(add, func(s *success) {
			for _, m := range s.Members {
				add(m.Name)
			}
		})
		for _, dirs := range o.stems {
			slices.Sort(dirs)
		}
	}
	return o.items[filepath.Clean(path)]
}

func stemOf(path string) string {
	base := filepath.Base(path)
	stem, _, _ := strings.Cut(base[1:], ".")
	return base[:1] + stem
}

// isUsual reports whether most finished items have got files like those that appeared. Otherwise those are inputs with similar names.
func (o *origins) isUsual(found []string, appeared []int) bool {
	writers, extensions := map[string]bool{}, map[string]bool{}
	for _, i := range appeared {
		o.find(found[i], func(_, stem, _ string) bool {
			writers[stem], extensions[filepath.Ext(found[i])] = true, true
			return false
		})
	}
	if len(writers) == 0 {
		return false
	}
	for item, products := range o.history.loadProducts() { // the user may have deleted some
		if slices.ContainsFunc(products, func(p product) bool { return extensions[filepath.Ext(p.path)] && isGone(p.path) }) {
			writers[stemOf(item)] = true
		}
	}
	return 2*len(writers) > o.countFinished()
}

// countFinished returns the number of the stems of finished items.
func (o *origins) countFinished() int {
	if o.finished == nil {
		o.finished = map[string]bool{}
		o.history.visit(nil, func(s *success) {
			for _, m := range s.Members {
				o.finished[stemOf(m.Name)] = true
			}
		})
	}
	return len(o.finished)
}

// isRewritten is explain for a file that existed before a run. It may be a shared input with a similar name, unless the command spells
// that name, or such files of most finished items have changed during a run.
func (o *origins) isRewritten(path string) bool {
	return o.find(path, func(before, stem, after string) bool {
		if o.spells(before, after) {
			return true
		}
		if o.rewritten == nil {
			o.findRewritten()
		}
		count := len(o.rewritten[o.kind(path, stem)])
		return count >= min(2, len(o.stems)) && 2*count > min(o.countFinished(), maxListed) // the search does not find all of many files
	})
}

func (o *origins) findRewritten() {
	o.rewritten = map[uint64]map[string]bool{}
	for _, path := range slices.AppendSeq(slices.Clone(o.search.others), maps.Keys(o.search.roles)) {
		o.find(path, func(_, stem, _ string) bool {
			if kind := o.kind(path, stem); o.history.changedDuringRun(path) {
				if o.rewritten[kind] == nil {
					o.rewritten[kind] = map[string]bool{}
				}
				o.rewritten[kind][stem] = true
			}
			return false
		})
	}
}

// kind is kindKey for a file that is named after a stem. All directories of items, and all that are named after one, count as the same.
func (o *origins) kind(path, stem string) uint64 {
	dir := filepath.Dir(path)
	if _, beside := slices.BinarySearch(o.stems[stem], dir); beside || o.explain(dir) {
		return xxh3.HashString(filepath.Ext(path))
	}
	return kindKey(path)
}

// spells reports whether the command has a placeholder beside what a name has before or after the stem of an item.
func (o *origins) spells(before, after string) bool {
	after = strings.TrimSuffix(after, filepath.Ext(after))
	return before != "" && strings.Contains(o.command, before+"{") || after != "" && strings.Contains(o.command, "}"+after)
}

// explain reports whether a path is named after an item: it, or a directory above it, has the item's stem as a word of its name, and is
// beside the item or in a directory that the command names.
func (o *origins) explain(path string) bool {
	return o.find(path, func(_, _, _ string) bool { return true })
}

// find is explain for the divisions of a name that accept accepts.
func (o *origins) find(path string, accept func(before, stem, after string) bool) bool {
	if o.has(path) {
		return false
	}
	for path = filepath.Clean(path); path != filepath.Dir(path); path = filepath.Dir(path) {
		dir, base := filepath.Dir(path), filepath.Base(path)
		starts, ends := []int{0}, []int{len(base)}
		for i, r := range base {
			if !unicode.IsLetter(r) && !unicode.IsDigit(r) {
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
	if _, beside := slices.BinarySearch(itemDirs, dir); beside || len(itemDirs) == 0 {
		return beside
	}
	if dir == "." { // the working directory
		return true
	}
	return slices.ContainsFunc(strings.Split(filepath.ToSlash(dir), "/"), func(name string) bool {
		return name != "" && (strings.Contains(o.command, " "+name+"/") || strings.Contains(o.command, "/"+name+"/"))
	})
}
