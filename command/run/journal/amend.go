package journal

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/zeebo/xxh3"
)

// Amend returns the files that a run from nothing would have found, given those that exist now: without the files that tasks
// wrote, and with the items that tasks deleted. For OnlyFailed it returns the list of the earlier run. It returns false if the
// list is right as it is.
func (j *Journal) Amend(count int, name func(int) string) (amended []string, changed bool) {
	h := &j.earlier
	if j.opts.Mode == All || h.file == nil {
		return nil, false
	}
	listed := make(map[uint64]bool, count) // true if the earlier list has it too
	for i := range count {
		listed[xxh3.HashString(name(i))] = false
	}
	var missing []string
	j.restored = map[string]bool{}
	h.visit(func(n string) {
		if _, ok := listed[xxh3.HashString(n)]; ok {
			listed[xxh3.HashString(n)] = true
		} else {
			missing, j.restored[n] = append(missing, n), false
		}
	}, func(s *success) {
		for _, m := range s.Members {
			if _, ok := j.restored[m.Name]; ok && !s.Void && (j.opts.Mode == OnlyFailed || m.Stamp.Visible == 0 && isGone(m.Name)) {
				j.restored[m.Name] = true
			}
		}
	})
	var deleted examples
	for _, n := range missing {
		if !j.restored[n] && isGone(n) {
			deleted.add(n)
			delete(j.restored, n)
		} else if !j.restored[n] && j.opts.Mode != OnlyFailed {
			delete(j.restored, n)
		}
	}
	j.notes = deleted.appendTo(j.notes, "no longer found %s of the earlier run; what their tasks wrote is not deleted", "item")
	skipped := j.skipNew(count, name, listed)
	if len(skipped) == 0 && len(j.restored) == 0 {
		return nil, false
	}
	// A restored item follows the item that it followed before, and any new ones that sort before it.
	next := 0
	advance := func(while func(n string, known bool) bool) {
		for ; next < count && (skipped[next] || while(name(next), listed[xxh3.HashString(name(next))])); next++ {
			if !skipped[next] {
				amended = append(amended, name(next))
			}
		}
	}
	passed := map[string]bool{}
	h.visit(func(earlier string) {
		if _, ok := j.restored[earlier]; !ok {
			passed[earlier] = true
			return
		}
		advance(func(n string, known bool) bool { return passed[n] || !known && n < earlier })
		amended = append(amended, earlier)
	}, nil)
	advance(func(string, bool) bool { return true })
	return amended, true
}

func isGone(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// skipNew returns the new items that must not run.
func (j *Journal) skipNew(count int, name func(int) string, listed map[uint64]bool) map[int]bool {
	skipped := map[int]bool{}
	var written, unrelated, added examples
	origins := j.origins()
	for i := range count {
		switch n := name(i); {
		case listed[xxh3.HashString(n)]:
		case j.opts.Mode == OnlyFailed:
			skipped[i] = true
			added.add(n)
		case !j.earlier.changedDuringRun(n):
		case origins.explain(n):
			skipped[i] = true
			written.add(n)
		case !origins.has(n):
			unrelated.add(n)
		}
	}
	j.notes = added.appendTo(j.notes, "skipping %s that the earlier run did not have", "item")
	j.notes = written.appendTo(j.notes, "skipping %s that tasks of an earlier run wrote; touch one to make it an item", "file")
	j.warnings = unrelated.appendTo(j.warnings, "%s appeared during an earlier run; if tasks wrote them, use a narrower glob", "new item")
	return skipped
}

// changedDuringRun reports whether a file was last written while this command ran. Some programs set the modification time of their
// output, and chmod sets the change time.
func (h *history) changedDuringRun(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	_, changed := inodeState(info)
	return slices.ContainsFunc(h.Runs, func(p period) bool { return p.has(changed) || p.has(info.ModTime().UnixNano()) })
}

func (p period) has(t int64) bool { return p.Start < t && t <= p.End }

// origins recognizes the files that tasks name after their items. See "Files that tasks write" in RATIONALE.md.
type origins struct {
	history *history
	command string
	items   map[string]bool
	stems   map[string][]string // the directories of the items with a name without extensions
}

func (j *Journal) origins() *origins {
	return &origins{history: &j.earlier, command: strings.Join(j.opts.Code.Command, " ")}
}

// has reports whether a path was an item of an earlier run.
func (o *origins) has(path string) bool {
	if o.items == nil {
		o.items, o.stems = map[string]bool{}, map[string][]string{}
		add := func(item string) {
			if item = filepath.Clean(item); !o.items[item] {
				base := filepath.Base(item)
				stem, _, _ := strings.Cut(base[1:], ".")
				o.items[item], o.stems[base[:1]+stem] = true, append(o.stems[base[:1]+stem], filepath.Dir(item))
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

// explain reports whether a path is named after an item: it, or a directory above it, has the item's stem as a word of its name, and is
// beside the item or in a directory that the command names.
func (o *origins) explain(path string) bool {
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
				if start < end && o.writesTo(dir, o.stems[base[start:end]]) {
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
