package journal

import (
	"path/filepath"
	"slices"
	"strings"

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
		usesOut = usesOut || len(s.Outputs) > 0 && filepath.Clean(j.opts.Command.OutDir) != "."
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
	var unfinished examples
	for _, n := range missing {
		if !j.restored[n] && h.Files && isGone(n) {
			if !finished[n] {
				unfinished.add(n)
			}
			delete(absent, n)
		} else if !j.restored[n] && j.opts.Mode != OnlyFailed {
			delete(absent, n)
		}
	}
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

// skipNew returns the new items that must not run. Tasks without a trace that write to {out} are not taken for the writers of any.
func (j *Journal) skipNew(found []string, listed map[uint64]bool, usesOut bool) map[int]bool {
	skipped := map[int]bool{}
	var added examples
	var appeared []int
	for i, n := range found {
		switch {
		case listed[xxh3.HashString(n)]:
		case j.earlier.Files && j.writers.Has(j.paths.Resolve(n)) && !j.origins.has(n):
			skipped[i], appeared = true, append(appeared, i)
		case j.opts.Mode == OnlyFailed:
			skipped[i] = true
			added.add(n)
		case !usesOut && j.earlier.changedDuringRun(n):
			appeared = append(appeared, i)
		}
	}
	j.notes = added.appendTo(j.notes, unknownFormat, "item")
	if !slices.ContainsFunc(appeared, func(i int) bool { return !skipped[i] }) {
		return skipped
	}
	usual := j.origins.isUsual(found, appeared)
	for _, i := range appeared {
		if j.origins.find(found[i], func(before, stem, after string) bool {
			return j.origins.untraced[stem] && (usual || j.origins.spells(before, after))
		}) {
			skipped[i] = true
		}
	}
	return skipped
}
