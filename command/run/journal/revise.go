package journal

import (
	"slices"

	"github.com/zeebo/xxh3"
)

// maxUnlisted bounds the successes that are kept for items that the list no longer has, to about 100 MB.
const maxUnlisted = 1 << 20

// reviseAll decides which successes of the earlier run still count, and writes what is needed of them.
func (r *revision) reviseAll() {
	r.outputs, r.voided = map[uint64]bool{}, map[uint64]bool{}
	r.foreign, r.written.runs = map[string]string{}, map[int64]runItems{}
	hasVoid, position := false, 0
	r.earlier.visit(func(name string) {
		if r.opts.Mode != All { // a task that did not succeed may have written files too
			r.void(&success{Members: []member{{Name: name}}})
		}
	}, func(s *success) {
		if position++; r.earlier.mixed && position > r.earlier.checked {
			s.Outdated = true
		}
		r.noteForeign(s)
		if hasVoid = hasVoid || s.Void; !s.Void {
			r.revise(s)
		}
	})
	if !hasVoid {
		return
	}
	r.earlier.visit(nil, func(s *success) {
		if s.Void {
			s.Outputs = slices.DeleteFunc(s.Outputs, func(path string) bool { return !r.isLeftover(path) })
			if r.opts.Mode == All {
				s.Members = r.neededMembers(s)
			}
			r.void(s)
		}
	})
}

func (r *revision) revise(s *success) {
	s.Outdated, s.Resized = s.Outdated || r.changed != "", s.Resized || r.otherSize
	items, listed := make([]int, len(s.Members)), false // -1 for those that the list does not have
	for i, m := range s.Members {
		if items[i] = r.find(m.Name, m.Repeat); items[i] >= 0 && r.states[items[i]] != Pending {
			items[i] = -1 // another success counts for it
		} else if items[i] >= 0 {
			r.seen[items[i]], listed = true, true
			r.noteOutputs(m, items[i])
		}
	}
	if !listed {
		r.keepUnlisted(s)
		return
	}
	if r.opts.Mode == All {
		if s.consumedItems() {
			s.Outputs = nil // see void
		}
		r.void(&success{Outputs: s.Outputs, Members: r.neededMembers(s)})
		return
	}
	r.outdated = r.outdated || s.Outdated
	done := r.doneMembers(s, items)
	r.noteBatch(s, items, done)
	for i, m := range s.Members {
		if items[i] >= 0 && !done[i] && m.isEdited() && statFiles([]string{m.Name}, true).stamp.Visible == m.Stamp.Visible {
			r.twice.add(m.Name)
		}
	}
	if !slices.Contains(done, true) {
		r.void(s)
		return
	}
	var kept, dropped []member
	first := r.plan.Items
	for i, m := range s.Members {
		if done[i] {
			kept, r.states[items[i]], first = append(kept, m), Done, min(first, items[i])
			if m.isEdited() && (s.Outdated || m.otherModes) && r.opts.Mode == Resume {
				r.held.add(m.Name)
			} else if m.isEdited() {
				r.noteEdited(items[i], s.Run)
			}
		} else {
			dropped = append(dropped, m)
		}
	}
	s.Shrunk = s.Shrunk || len(dropped) > 0 && !s.modifiedItems()
	if s.Stdout.Size > 0 {
		if s.Partial = s.Partial || len(dropped) > 0; s.Partial {
			r.staleStdout.add(kept[0].Name)
		}
		r.stdout.replays = append(r.stdout.replays, replay{int32(first), int32(len(kept)), s.Stdout.Offset, s.Stdout.Size})
	}
	if s.Continued {
		r.stdout.continued = append(r.stdout.continued, first)
	}
	r.void(&success{Members: dropped})
	r.written.note(s, true)
	s.Members, s.Unlisted = kept, s.Unlisted && r.opts.Mode == OnlyFailed
	r.finished++
	r.noteReuse(s)
	r.carryOutputs(s)
	r.addOutputs(s.Outputs)
	for _, name := range s.Outputs {
		r.opts.KeepOutput(name)
	}
	r.put(s)
}

// doneMembers returns which members of a success need not run again. If there are any, it adopts the stdout.
func (r *revision) doneMembers(s *success, items []int) []bool {
	done, consumed := make([]bool, len(items)), make([]bool, len(items))
	// Other code is no reason to edit a file twice: its original is gone. In a directory, tasks more likely add their outputs.
	inPlace := s.Outdated && len(s.Outputs) == 0 &&
		slices.ContainsFunc(s.Members, func(m member) bool { return m.isEdited() && !isDir(m.Name) })
	valid := (!s.Outdated || inPlace) && r.hasOutputs(s) || r.opts.Mode == OnlyFailed // which only reports changes
	if valid && r.opts.Mode == Resume && !r.plan.Batches && !s.modifiedItems() && r.plan.Key(r.unit(slices.Max(items))) != "" {
		// With another {#}, the command names the files of another item.
		valid = !slices.Contains(items, -1) && r.isSameUnit(s, items)
	}
	keepsChanged := r.opts.Mode == OnlyFailed && r.plan.PieceBytes == 0 // pieces of two versions of a file must not be mixed
	for i := range s.Members {
		m := &s.Members[i]
		done[i] = items[i] >= 0 && valid && (!inPlace || m.Modified || r.opts.Mode == OnlyFailed) && r.isUnchanged(s, m, items[i])
		if valid && items[i] >= 0 && !done[i] && !m.Modified {
			r.noteIncludable(items[i], s.Run)
		}
		if keepsChanged && items[i] >= 0 && !done[i] {
			done[i], r.changedItems = true, r.changedItems+1
		}
		consumed[i] = items[i] >= 0 && r.staysConsumed(m)
	}
	valid = slices.Contains(done, true) && r.stillCounts(s, items, done)
	if r.plan.Groups && (slices.Contains(consumed, false) || !r.isSameUnit(s, items)) {
		clear(consumed) // its task reports the missing files
	}
	if valid || slices.Contains(consumed, true) {
		s.Stdout = r.stdout.adopt(s.Stdout)
	}
	if valid && s.Stdout.Size >= 0 {
		return done
	}
	if valid {
		r.lostStdout.add(r.label(s.Members[0].Name))
	}
	for i, m := range s.Members {
		if consumed[i] {
			r.cannotRunAgain.add(m.Name)
		}
	}
	return consumed
}

// hasOutputs reports whether the outputs of a success are as its task left them, and refreshes their stamp.
func (r *revision) hasOutputs(s *success) bool {
	if slices.ContainsFunc(s.Outputs, r.isOutputGone) {
		return false
	}
	now := r.stampOutputs(s.Outputs, s.Written)
	if now.Content != s.Written.Content {
		r.overwritten.add(r.label(s.Members[0].Name))
		return false
	}
	s.Written = now
	return true
}

// isUnchanged compares an item with its state after its task, and refreshes the stamp.
func (r *revision) isUnchanged(s *success, m *member, item int) bool {
	files := statFiles(r.plan.Paths(item), r.plan.Files)
	if r.noteLinks(&files); files.stamp.Visible != m.Stamp.Visible {
		return false
	}
	now := files.read(m.Stamp, m.Modified)
	if now.Content != m.Stamp.Content {
		return false
	}
	m.Stamp = now
	if m.otherModes = r.plan.Files && files.modes != m.Modes; m.otherModes && !m.Modified { // not worth modifying it twice
		return false
	}
	return m.isConsumed() || r.hasSameNamed(m, item, s) && r.hasProducts(m)
}

// stillCounts reports whether a success counts for its unchanged members. Nobody knows which part of what a task has written belongs
// to which member, so they count for all or none, unless running again would modify items twice.
func (r *revision) stillCounts(s *success, items []int, unchanged []bool) bool {
	all := !slices.Contains(unchanged, false)
	switch {
	case r.plan.Groups:
		return all && r.isSameUnit(s, items)
	case r.opts.Mode == OnlyFailed, s.modifiedItems():
		return true
	case !r.plan.Batches:
		return all && r.isSameUnit(s, items)
	case s.Resized && s.hasResults():
		r.resized.add(s.Members[0].Name)
		return false
	}
	return all && !s.Shrunk && (s.Stdout.Size == 0 || slices.IsSorted(items) && items[len(items)-1]-items[0] == len(items)-1)
}

// isSameUnit reports whether the items, which are all in the list, are a unit with the same command line as before.
func (r *revision) isSameUnit(s *success, items []int) bool {
	unit := r.unit(items[0])
	first, end := r.plan.Range(unit)
	return len(items) == end-first && slices.Min(items) == first && slices.Max(items) == end-1 && r.signature(unit) == s.Signature
}

func (s *success) modifiedItems() bool {
	return slices.ContainsFunc(s.Members, func(m member) bool { return m.Modified })
}

func (m *member) isDeleted() bool { return m.Modified && m.Stamp.Visible == 0 }

func (m *member) isEdited() bool { return m.Modified && !m.isConsumed() }

// keepUnlisted handles a success whose items this run does not have. They may come back, as when the shell expands another glob. By then
// another task may have replaced their outputs.
func (r *revision) keepUnlisted(s *success) {
	needed := slices.ContainsFunc(s.Members, func(m member) bool { return m.isEdited() || m.Emptied })
	omitted := r.opts.Mode != All && !slices.ContainsFunc(s.Members, func(m member) bool { return !r.isOmitted(m.Name) })
	fits := s.Stdout.Size == 0 || omitted && r.stdout.limit-s.Stdout.Size > maxStdoutBytes/2 // the rest is for listed items
	switch {
	case r.opts.Mode == All && !needed && len(s.Outputs) == 0:
	case len(s.Outputs) > 0 && !omitted, !fits && !needed:
		r.void(s)
	case r.unlisted < maxUnlisted:
		r.unlisted++
		r.written.note(s, false)
		s.Stdout, s.Unlisted = r.stdout.adopt(s.Stdout), true
		for _, m := range s.Members {
			for _, p := range r.products[m.Name] {
				r.put(p.entry(m.Name))
			}
		}
		r.put(s)
	}
}

// isOmitted reports whether an item that the list lacks is only left out of this run, so that its outputs are still good. Those of a row
// are not: they have its number.
func (j *Journal) isOmitted(name string) bool { return j.plan.Sweep || j.plan.Files && !isGone(name) }

// neededMembers returns the members that a run of everything must know. Whatever the tasks of the others wrote is an item now.
func (r *revision) neededMembers(s *success) []member {
	return slices.DeleteFunc(slices.Clone(s.Members), func(m member) bool {
		return r.find(m.Name, 0) < 0 && (len(s.Outputs) == 0 || !r.isOmitted(m.Name))
	})
}

// void keeps the names of a success's outputs with the items that they belong to, and those of its unlisted items, which explain the files
// that their tasks wrote. Outputs of consumed items are forgotten, so that they never count as leftovers.
func (r *revision) void(s *success) {
	v, consumed := success{Void: true}, s.consumedItems()
	for _, name := range s.Outputs {
		if hash := xxh3.HashString(name); !r.voided[hash] && !consumed {
			v.Outputs, r.voided[hash] = append(v.Outputs, name), true
		}
	}
	hasUnlisted := false
	for _, m := range s.Members {
		if listed := r.find(m.Name, 0) >= 0; (listed || r.plan.Sweep) && len(v.Outputs) > 0 || !listed && r.plan.Files {
			v.Members, hasUnlisted = append(v.Members, member{Name: m.Name}), hasUnlisted || !listed
		}
	}
	if hasUnlisted {
		if r.unlisted++; r.unlisted > maxUnlisted {
			return
		}
	}
	if len(v.Members)+len(v.Outputs) > 0 {
		r.hasLeftovers = r.hasLeftovers || len(v.Outputs) > 0
		r.put(&v)
	}
}
