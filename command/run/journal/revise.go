package journal

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/deps"
)

// maxUnlisted bounds the successes that are kept for items that the list no longer has, to about 100 MB.
const maxUnlisted = 1 << 20

// reviseAll decides which successes of the earlier run still count, and writes what is needed of them.
func (r *revision) reviseAll() {
	r.outputs, r.voided = map[uint64]bool{}, map[uint64]bool{}
	r.foreign = map[string]string{}
	hasVoid, number := false, -1
	r.earlier.visit(func(name string) {
		if r.opts.Mode != All { // a task that did not succeed may have written files too
			r.void(&success{Members: []member{{Name: name}}})
		}
	}, func(s *success) {
		number++
		r.noteForeign(s)
		hasVoid = hasVoid || s.Void
		if !s.Void {
			r.revise(s, r.verdict.Differences[number])
		}
	})
	if !hasVoid {
		return
	}
	r.earlier.visit(nil, func(s *success) {
		if s.Void {
			if r.opts.Mode == All {
				s.Members = r.neededMembers(s)
			}
			r.void(s)
		}
	})
}

func (r *revision) revise(s *success, difference deps.Difference) {
	t := s.trace()
	s.Outdated = s.Outdated || r.change.all != "" || r.change.untraced != "" && s.needsFallback(t)
	s.Resized = s.Resized || r.otherSize
	items, listed := make([]int, len(s.Members)), false // -1 for those that the list does not have
	for i, m := range s.Members {
		items[i] = r.find(m.Name, m.Repeat)
		if items[i] >= 0 && r.states[items[i]] != Pending {
			items[i] = -1 // another success counts for it
		} else if items[i] >= 0 {
			r.seen[items[i]], listed = true, true
		}
	}
	if !listed {
		r.keepUnlisted(s, t)
		return
	}
	if slices.ContainsFunc(items, r.plan.isLost) {
		for _, m := range s.Members {
			r.noteRepeated(&m)
		}
		r.void(s)
		return
	}
	if r.opts.Mode == All {
		if s.consumedItems() {
			s.Outputs = nil // see void
		}
		r.void(&success{Outputs: s.Outputs, Written: s.Written, Versions: s.Versions, Members: r.neededMembers(s)})
		return
	}
	stale := cmp.Or(r.findStaleness(s, t), difference.String())
	done := r.doneMembers(s, t, items, stale)
	r.noteBatch(s, items, done)
	for i, m := range s.Members {
		if items[i] >= 0 && !done[i] {
			r.noteRepeated(&m)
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
			if m.isEdited() && (stale != "" || m.otherModes) && r.opts.Mode == Resume {
				r.held.add(m.Name)
			}
		} else {
			dropped = append(dropped, m)
		}
	}
	s.Shrunk = s.Shrunk || len(dropped) > 0 && !s.modifiedItems()
	if s.Stdout.Size > 0 {
		s.Partial = s.Partial || len(dropped) > 0
		if s.Partial {
			r.staleStdout.add(kept[0].Name)
		}
		r.stdout.replays = append(r.stdout.replays, replay{int32(first), int32(len(kept)), s.Stdout.Offset, s.Stdout.Size})
	}
	if s.Continued {
		r.stdout.continued = append(r.stdout.continued, first)
	}
	r.void(&success{Members: dropped})
	s.Members, s.Unlisted = kept, s.Unlisted && r.opts.Mode == OnlyFailed
	r.finished++
	r.reusesUntraced = r.reusesUntraced || s.needsFallback(t)
	r.carryProducts(s)
	r.addOutputs(s.Outputs)
	for _, name := range s.Outputs {
		r.plan.KeepOutput(name)
	}
	r.carry(s, t)
}

// noteRepeated notes an item that runs again, if it is still as its task has edited it.
func (r *revision) noteRepeated(m *member) {
	if m.isEdited() && statFiles([]string{m.Name}, false).stamp.Visible == m.Stamp.Visible {
		r.twice.add(m.Name)
	}
}

// findStaleness returns why a success no longer counts for any member, apart from its trace t and its {out}, or "".
func (r *revision) findStaleness(s *success, t *deps.Trace) string {
	switch {
	case r.change.all != "":
		return r.change.all
	case s.Outdated:
		return cmp.Or(r.change.untraced, r.earlier.Changed, "the command changed")
	case !s.needsFallback(t):
		return ""
	}
	began := s.Run
	if s.Continued { // its checkpoint is older
		began = min(began, r.earlier.Since)
	}
	if script := r.lastScriptChange(); script.path != "" && script.time > began {
		return fmt.Sprintf("%q changed", script.path)
	}
	return r.change.untraced
}

// wouldRepeat reports whether a listed success runs again for a reason outside its trace.
func (r *revision) wouldRepeat(s *success) bool {
	t := s.trace()
	if s.consumedItems() || r.opts.Mode == OnlyFailed {
		return false
	}
	if r.findStaleness(s, t) != "" && !s.editedInPlace() || r.compareOutputs(s) != "" {
		return true
	}
	return slices.ContainsFunc(s.Members, func(m member) bool {
		item := r.find(m.Name, m.Repeat)
		return item < 0 || r.plan.isLost(item) || r.compareMember(s, t, &m, item) != "" ||
			!r.plan.Batches && r.signature(r.unit(item)) != s.Signature
	})
}

// doneMembers returns which members of a success need not run again. If there are any, it adopts the stdout. stale is why it no longer
// counts, or "".
func (r *revision) doneMembers(s *success, t *deps.Trace, items []int, stale string) []bool {
	done, consumed := make([]bool, len(items)), make([]bool, len(items))
	held := stale != "" && s.editedInPlace() // nothing is a reason to edit a file twice: its original is gone
	reason := stale
	if held || stale == "" {
		reason = r.compareOutputs(s)
	}
	if reason == "" && r.opts.Mode == Resume && !r.plan.Batches && !s.modifiedItems() && r.plan.Key(r.unit(slices.Max(items))) != "" {
		if slices.Contains(items, -1) || !r.isSameUnit(s, items) { // with another {#}, the command names the files of another item
			reason = "its number or its {out} changed"
		}
	}
	keepsChanged := r.opts.Mode == OnlyFailed && r.plan.PieceBytes == 0 // pieces of two versions of a file must not be mixed
	if r.opts.Mode == OnlyFailed && reason != "" {                      // it only reports changes
		r.noteKept(reason)
		reason, held = "", false
	}
	for i := range s.Members {
		m := &s.Members[i]
		if items[i] < 0 {
			continue
		}
		why := reason
		if why == "" && held && !m.Modified {
			why = stale
		} else if why == "" {
			why = r.compareMember(s, t, m, items[i])
		}
		done[i], consumed[i] = why == "" || keepsChanged, r.staysConsumed(m)
		if why != "" && keepsChanged {
			r.noteKept(why)
		} else if why != "" && !consumed[i] {
			r.noteReason(items[i], why)
		}
	}
	valid := slices.Contains(done, true) && r.stillCounts(s, items, done)
	if r.plan.Groups && (slices.Contains(consumed, false) || !r.isSameUnit(s, items)) {
		clear(consumed) // its task reports the missing files
	}
	if valid || slices.Contains(consumed, true) {
		s.Stdout = r.stdout.adopt(s.Stdout)
	}
	if valid && s.Stdout.Size >= 0 {
		return done
	}
	for i, item := range items {
		if done[i] && !consumed[i] && valid {
			r.noteReason(item, "its stdout was not kept (the limit is 1 GiB)")
		} else if done[i] && !consumed[i] {
			r.noteReason(item, "its batch or group changed")
		}
	}
	for i, m := range s.Members {
		if consumed[i] {
			r.cannotRunAgain.add(m.Name)
		}
	}
	return consumed
}

// compareOutputs says how the outputs of a success differ from what its task has left, or returns "" and refreshes their stamp.
func (r *revision) compareOutputs(s *success) (reason string) {
	now := r.stampOutputs(s.Outputs, s.Written)
	if now.Content == s.Written.Content && (now.Visible != 0 && len(s.Outputs) == 1 || !slices.ContainsFunc(s.Outputs, r.isOutputGone)) {
		if now.Visible != s.Written.Visible {
			s.Versions = nil
		}
		s.Written = now
		return ""
	}
	versions, anyIgnored := r.outputVersions(s), false
	for i, name := range s.Outputs {
		switch path := r.paths.outputPath(name); {
		case r.paths.isIgnored(path):
			anyIgnored = true
		case r.isOutputGone(name):
			return fmt.Sprintf("%q is gone", path)
		case r.outputVersion(name) != versions[i]:
			return fmt.Sprintf("%q changed", path)
		}
	}
	if anyIgnored {
		return ""
	}
	return fmt.Sprintf("%q changed", r.paths.outputPath(s.Outputs[0]))
}

// compareMember says how an item differs from its state after its task, or returns "" and refreshes its stamp.
func (r *revision) compareMember(s *success, t *deps.Trace, m *member, item int) (reason string) {
	files := r.statItem(item)
	now := m.Stamp
	if files.stamp.Visible == m.Stamp.Visible {
		now = files.read(m.Stamp, m.Modified)
	}
	m.otherModes = r.plan.Files && files.modes != m.Modes
	// Other permissions are not worth modifying it twice.
	if files.stamp.Visible != m.Stamp.Visible || now.Content != m.Stamp.Content || m.otherModes && !m.Modified {
		return fmt.Sprintf("%q changed", strings.ReplaceAll(r.label(m.Name), "\x00", " "))
	}
	m.Stamp = now
	if m.isConsumed() || !s.needsFallback(t) {
		return ""
	}
	return cmp.Or(r.compareNamed(s, m, item), r.compareProducts(m))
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
		for _, item := range items {
			r.noteReason(item, "-n or -max-bytes changed")
		}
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

// editedInPlace reports whether a task's only result is its changed item. In a directory, tasks more likely add their outputs.
func (s *success) editedInPlace() bool {
	return len(s.Outputs) == 0 && slices.ContainsFunc(s.Members, func(m member) bool { return m.isEdited() && !isDir(m.Name) })
}

func (m *member) isDeleted() bool { return m.Modified && m.Stamp.Visible == 0 }

func (m *member) isEdited() bool { return m.Modified && !m.isConsumed() }

// keepUnlisted handles a success whose items this run does not have. They may come back, as when the shell expands another glob. By then
// another task may have replaced their outputs.
func (r *revision) keepUnlisted(s *success, t *deps.Trace) {
	needed := slices.ContainsFunc(s.Members, func(m member) bool { return m.isEdited() || m.Emptied })
	omitted := r.opts.Mode != All && !slices.ContainsFunc(s.Members, func(m member) bool { return !r.isOmitted(m.Name) })
	fits := s.Stdout.Size == 0 || omitted && r.stdout.limit-s.Stdout.Size > maxStdoutBytes/2 // the rest is for listed items
	switch {
	case r.opts.Mode == All && !needed && len(s.Outputs) == 0:
	case len(s.Outputs) > 0 && !omitted, !fits && !needed:
		r.void(s)
	case r.unlisted < maxUnlisted:
		r.unlisted++
		s.Stdout, s.Unlisted = r.stdout.adopt(s.Stdout), true
		r.carryProducts(s)
		r.carry(s, t)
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
	v := success{Void: true, Trace: r.remainingOutputs(s)}
	if !s.consumedItems() {
		versions := r.outputVersions(s)
		for i, name := range s.Outputs {
			if hash := xxh3.HashString(name); !r.voided[hash] && (!s.Void || r.isLeftover(name)) {
				v.Outputs, v.Versions, r.voided[hash] = append(v.Outputs, name), append(v.Versions, versions[i]), true
			}
		}
	}
	hasUnlisted := false
	for _, m := range s.Members {
		if listed := r.find(m.Name, 0) >= 0; (listed || r.plan.Sweep) && len(v.Outputs) > 0 || !listed && r.plan.Files {
			v.Members, hasUnlisted = append(v.Members, member{Name: m.Name}), hasUnlisted || !listed
		}
	}
	if hasUnlisted {
		r.unlisted++
		if r.unlisted > maxUnlisted {
			return
		}
	}
	if len(v.Members)+len(v.Outputs)+len(v.Trace) > 0 {
		r.hasLeftovers = r.hasLeftovers || len(v.Outputs) > 0
		r.put(&v)
	}
}
