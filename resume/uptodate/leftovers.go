package uptodate

import (
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// outputSet tracks the files that came through {out}, to find those that no longer belong to a result.
type outputSet struct {
	run      *run
	counting map[uint64]bool       // hashes of the outputs that count; nil if no others can exist
	foreign  map[string]string     // by the name of an output: the item that it belongs to, which this run leaves out
	replaced examples              // those outputs that this run has written
	unlisted []*journal.TaskRecord // the void successes of items that the list lacks; only for DryRun, which writes no journal
	// hasRepeats says that other void successes have outputs; likewise.
	hasRepeats bool
}

func (o *outputSet) add(names ...string) {
	if o.counting == nil {
		return
	}
	for _, name := range names {
		o.counting[xxh3.HashString(name)] = true
	}
}

// noteForeign notes the outputs of an earlier success whose files this run leaves out. Below -o, the paths of other items may be the same
// now, because they begin at the common directory of the list.
func (o *outputSet) noteForeign(s *journal.TaskRecord, list *itemList) {
	if o.run.plan.hasRows() || len(s.Outputs) == 0 || len(s.Members) == 0 {
		return
	}
	item := s.Members[0].Name
	listed := s.AnyMember(list.has)
	omitted := !listed && o.run.plan.isOmitted(item)
	for _, name := range s.Outputs {
		delete(o.foreign, name)
		if omitted && !o.run.isOutputGone(name) {
			o.foreign[name] = item
		}
	}
}

// addSuccess adds the outputs of a new success, and notes those that belonged to another item.
func (o *outputSet) addSuccess(s *journal.TaskRecord) {
	o.add(s.Outputs...)
	for _, name := range s.Outputs {
		item, found := o.foreign[name]
		if !found {
			continue
		}
		other, _ := os.Stat(item) // SameFile accepts nil
		isSameItem := s.AnyMember(func(m *journal.Member) bool {
			own, _ := os.Stat(m.Name)
			return os.SameFile(own, other)
		})
		if !isSameItem {
			o.replaced.add(o.run.out.label(name) + " of " + item)
		}
	}
}

func (o *outputSet) warnReplaced() {
	o.run.opts.warnAll(o.replaced.appendTo(nil,
		"replaced %s of other items\nto keep all, run on all items together, or use another -o for each list", "output"))
}

// isLeftover reports whether an output of a void success still exists, and no success that counts has written it.
func (o *outputSet) isLeftover(name string) bool {
	return !o.counting[xxh3.HashString(name)] && !o.run.isOutputGone(name)
}

// hasMovedUp reports whether an output of a void success was written again at a shorter path, as in a run on a subdirectory. A run on all
// items needs it.
func (o *outputSet) hasMovedUp(s *journal.TaskRecord, name string) bool {
	if len(o.foreign) == 0 || len(s.Members) == 0 || runpath.IsGone(s.Members[0].Name) {
		return false
	}
	for i := range len(name) {
		if os.IsPathSeparator(name[i]) && o.counting[xxh3.HashString(name[i+1:])] {
			return true
		}
	}
	return false
}

// isStillNeeded reports whether an output of a void success stays without a warning, unless its items have been redone.
func (o *outputSet) isStillNeeded(s *journal.TaskRecord, name string) bool {
	return o.isInUse(s, name) || s.OnlyCopies || o.run.opts.OnlyCopies.Has(name)
}

// isInUse reports whether an output of a void success stays in any case.
func (o *outputSet) isInUse(s *journal.TaskRecord, name string) bool {
	isRecord := strings.HasPrefix(name, workdir.StateDir+"/")
	return isRecord || o.hasMovedUp(s, name) || o.run.isIgnoredOutput(name) || o.run.out.isItem(name)
}

// handleLeftovers implements [Recorder.HandleLeftovers].
func (o *outputSet) handleLeftovers() {
	if o.counting == nil {
		return
	}
	var h journal.History
	_ = h.Load(o.run.dir) // the next run reports what is corrupt
	defer h.Close()
	failed := countFailed(&h, o.run.plan)
	ofOthers, leftovers := o.keepUnlisted(&h, failed)
	out, pruner := o.run.out, newPruner(o.run)
	var ofFailed examples
	hasFailed := func(m *journal.Member) bool { return failed[xxh3.HashString(m.Name)] > 0 }
	isListed := func(m *journal.Member) bool { _, found := failed[xxh3.HashString(m.Name)]; return found }
	isCutWhole := o.run.plan.hasPieces() && !slices.ContainsFunc(slices.Collect(maps.Values(failed)), func(n int) bool { return n > 0 })
	o.visitLeftovers(&h, func(s *journal.TaskRecord, i int) bool { // first, because several successes may have versions of one output
		switch name := s.Outputs[i]; {
		case s.AnyMember(hasFailed), o.isInUse(s, name):
			return false
		case s.Redone && (isCutWhole || !o.run.plan.hasPieces() && s.AnyMember(isListed)):
			return pruner.add(s, i, s.Versions[i], h.Runs)
		default:
			return o.run.opts.Prune && !o.isStillNeeded(s, name) && pruner.add(s, i, s.Versions[i], h.Runs)
		}
	})
	o.visitLeftovers(&h, func(s *journal.TaskRecord, i int) bool {
		if name := s.Outputs[i]; s.AnyMember(hasFailed) {
			ofFailed.add(out.label(name))
		} else if !o.isStillNeeded(s, name) {
			leftovers.add(out.label(name))
		}
		return true
	})
	o.pruneRelated(&h, pruner)
	for _, name := range pruner.remove() {
		leftovers.add(out.label(name))
	}
	remedy := "to remove them, run with -resume -prune"
	if o.run.opts.Prune {
		remedy = "they have changed since their runs, or cannot be removed: remove them yourself"
	}
	warnings := ofFailed.appendTo(nil, "items that failed or were skipped still have %s from an earlier run", "output")
	warnings = leftovers.appendTo(warnings,
		"kept %s that earlier runs wrote, but that a new run on these items would not\n"+remedy, "output")
	warnings = ofOthers.appendTo(warnings, "-prune keeps %s of combinations that this run leaves out\n"+
		"if you have dropped those values, remove the files: a later step would read them", "output")
	o.run.opts.warnAll(warnings)
}

// keepUnlisted protects the outputs of the items that this run leaves out. It returns those of other combinations that Prune keeps, and
// those of rows, which it would remove. listed has the hashes of the names in the list.
func (o *outputSet) keepUnlisted(h *journal.History, listed map[uint64]int) (ofOthers, ofRows examples) {
	plan := o.run.plan
	isOmitted := func(m *journal.Member) bool {
		_, isListed := listed[xxh3.HashString(m.Name)]
		return !isListed && plan.isOmitted(m.Name) || plan.lacksCombination(m)
	}
	note := func(e *examples, s *journal.TaskRecord) {
		for _, name := range s.Outputs {
			if o.isLeftover(name) && !o.isStillNeeded(s, name) {
				e.add(o.run.out.label(name))
			}
		}
	}
	h.Visit(nil, func(s *journal.TaskRecord) {
		switch {
		case len(s.Outputs) == 0:
		case s.AnyMember(isOmitted):
			if o.run.opts.Prune && (plan.Sweep || s.AnyMember(plan.lacksCombination)) {
				note(&ofOthers, s)
			}
			o.add(s.Outputs...)
		case s.Unlisted && o.run.keepsUnlistedRows():
			note(&ofRows, s)
			o.add(s.Outputs...)
		}
	})
	return ofOthers, ofRows
}

// visitLeftovers calls handle with the leftovers among the outputs of void successes, by their index, until it has handled each name.
func (o *outputSet) visitLeftovers(h *journal.History, handle func(s *journal.TaskRecord, i int) (handled bool)) {
	h.Visit(nil, func(s *journal.TaskRecord) {
		for i, name := range s.Outputs {
			if s.Void && o.isLeftover(name) && handle(s, i) {
				o.add(name)
			}
		}
	})
}

// countFailed returns, by the hash of each name in a journal's list, how many items of that name have no success.
func countFailed(h *journal.History, plan *Plan) map[uint64]int {
	failed := map[uint64]int{}
	h.Visit(func(name string) { failed[xxh3.HashString(name)]++ }, func(s *journal.TaskRecord) {
		for _, m := range s.Members {
			hash := xxh3.HashString(m.Name)
			if _, listed := failed[hash]; listed && !s.Void && !plan.lacksCombination(&m) {
				failed[hash]--
			}
		}
	})
	return failed
}
