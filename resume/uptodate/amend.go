package uptodate

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
)

// unknownFormat is the note about the items that OnlyFailed skips.
const unknownFormat = "skipping %s that the earlier run did not have"

// amendment is what Amend has found.
type amendment struct {
	restored map[string]bool // finished items that no longer exist, but are in the list
	spent    map[string]bool // those of them whose tasks have deleted all their items
	notes    []string
	warnings []string
}

// Spent reports whether Amend has restored a path whose task has deleted all its items.
func (e *Earlier) Spent(path string) bool { return e.amendment.spent[path] }

// staysConsumed reports whether the task of an item has consumed it, and nothing has taken its place.
func (e *Earlier) staysConsumed(m *journal.Member) bool {
	if m.IsDeleted() && e.amendment.restored[m.Name] {
		return true
	}
	return m.Emptied && m.LooksUnchanged()
}

// Amend returns the paths or lines that a run from nothing would have found, given those that were found now: without the files that tasks
// wrote, and with the items that tasks deleted. For OnlyFailed it returns the list of the earlier run. gone has the paths among them that
// are finished, but no longer exist.
func (e *Earlier) Amend(found []string) (amended []string, gone map[string]bool, err error) {
	h, mode := &e.history, e.opts.Mode
	if mode == All || !h.Exists() || (mode == Resume && !h.Files) {
		return found, nil, nil
	}
	a := &amender{earlier: e, found: found, absent: map[string]bool{}, finished: map[string]bool{}, overlaps: len(found) == 0}
	a.result = amendment{restored: map[string]bool{}, spent: map[string]bool{}}
	a.known = make(map[uint64]bool, len(found))
	for _, name := range found {
		a.known[xxh3.HashString(name)] = false
	}
	h.Visit(a.addEarlierItem, a.addSuccess)
	if mode == OnlyFailed && !a.overlaps && len(a.result.restored) == 0 { // as when the shell has expanded another glob
		return nil, nil, noEarlierRun()
	}
	a.dropUnneeded()
	amended = a.merge(a.findSkipped())
	e.amendment = a.result
	return amended, a.result.restored, nil
}

// amender compares the items that were found now with those of the earlier run.
type amender struct {
	earlier *Earlier
	found   []string
	known   map[uint64]bool // by the hash of each name in found: whether the earlier list has it too

	missing  []string        // the earlier items that were not found
	absent   map[string]bool // those of them that are added to the list
	finished map[string]bool // those of them that have a success
	overlaps bool            // the lists have an item in common
	usesOut  bool            // tasks write to a -o of their own

	result amendment
}

func (a *amender) isKnown(name string) bool { return a.known[xxh3.HashString(name)] }

func (a *amender) addEarlierItem(name string) {
	hash := xxh3.HashString(name)
	if _, isFound := a.known[hash]; isFound {
		a.known[hash], a.overlaps = true, true
		return
	}
	a.missing = append(a.missing, name)
	a.absent[name] = true
}

// addSuccess restores the finished items that are gone, if their task has deleted them or the mode is OnlyFailed.
func (a *amender) addSuccess(s *journal.TaskRecord) {
	opts := a.earlier.opts
	if len(s.Outputs) > 0 && filepath.Clean(opts.Command.OutDir) != "." {
		a.usesOut = true
	}
	if s.Void {
		return
	}
	deletedAll := !s.AnyMember(func(m *journal.Member) bool { return !m.IsDeleted() })
	for _, m := range s.Members {
		if a.absent[m.Name] {
			a.finished[m.Name] = true
		}
		wasListed := a.absent[m.Name] || a.isKnown(m.Name)
		isRestorable := a.earlier.history.Files && (m.IsDeleted() || opts.Mode == OnlyFailed)
		if wasListed && isRestorable && runpath.IsGone(m.Name) {
			a.result.restored[m.Name], a.result.spent[m.Name] = true, deletedAll
		}
	}
}

// dropUnneeded removes the missing items that do not come back to the list.
func (a *amender) dropUnneeded() {
	var unfinished examples
	for _, name := range a.missing {
		switch {
		case a.result.restored[name]:
		case a.earlier.history.Files && runpath.IsGone(name):
			if !a.finished[name] {
				unfinished.add(name)
			}
			delete(a.absent, name)
		case a.earlier.opts.Mode != OnlyFailed:
			delete(a.absent, name)
		}
	}
	a.result.warnings = unfinished.appendTo(nil,
		"cannot find %s that the earlier run did not finish; their tasks may have moved or deleted them halfway", "item")
}

// findSkipped returns the positions of the new items that must not run. Tasks without a trace that write to {out} are not taken for the
// writers of any.
func (a *amender) findSkipped() map[int]bool {
	e := a.earlier
	skipped := map[int]bool{}
	var added examples
	var appeared []string // during a run
	var suspects []int    // those of them whose writer is not known
	for i, name := range a.found {
		if e.history.Files && !a.isKnown(name) {
			netfs.Measure(filepath.Dir(name))
		}
		switch {
		case a.isKnown(name):
		case e.history.Files && e.writers.Has(e.paths.Resolve(name)) && !e.fallback.Origins.Has(name):
			skipped[i] = true
			appeared = append(appeared, name)
		case e.opts.Mode == OnlyFailed:
			skipped[i] = true
			added.add(name)
		case !a.usesOut && e.history.ChangedDuringRun(name):
			appeared, suspects = append(appeared, name), append(suspects, i)
		}
	}
	a.result.notes = added.appendTo(nil, unknownFormat, "item")
	if len(suspects) == 0 {
		return skipped
	}
	usual := e.fallback.Origins.IsUsual(appeared)
	for _, i := range suspects {
		if e.fallback.Origins.IsByUntracedTask(a.found[i], usual) {
			skipped[i] = true
		}
	}
	return skipped
}

// merge returns the found items without the skipped ones, and with the absent ones. An absent item follows the item that it followed
// before, and any new ones that sort before it.
func (a *amender) merge(skipped map[int]bool) (list []string) {
	if len(skipped) == 0 && len(a.absent) == 0 {
		return a.found
	}
	compare := a.order()
	next := 0
	takeWhile := func(precedes func(name string) bool) {
		for ; next < len(a.found); next++ {
			if skipped[next] {
				continue
			}
			if !precedes(a.found[next]) {
				return
			}
			list = append(list, a.found[next])
		}
	}
	passed := map[string]bool{}
	a.earlier.history.Visit(func(earlier string) {
		if !a.absent[earlier] {
			passed[earlier] = true
			return
		}
		takeWhile(func(name string) bool { return passed[name] || (!a.isKnown(name) && compare(name, earlier) < 0) })
		list = append(list, earlier)
	}, nil)
	takeWhile(func(string) bool { return true })
	return list
}

// order returns the function that sorts new items among absent ones.
func (a *amender) order() func(a, b string) int {
	shellOrder := a.earlier.opts.Order
	if shellOrder == nil || len(a.absent) == 0 {
		return strings.Compare
	}
	added := slices.DeleteFunc(slices.Clone(a.found), a.isKnown)
	if len(added) == 0 {
		return strings.Compare
	}
	return shellOrder(append(added, a.missing...))
}
