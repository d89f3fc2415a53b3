package uptodate

import (
	"cmp"
	"slices"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// revision decides which successes of the earlier run still count. It fills in the progress, and passes them to the new journal.
type revision struct {
	run      *run
	earlier  *Earlier
	list     *itemList
	compare  *comparer
	next     *rewrite
	progress *Progress
	found    *findings
	resized  bool // see commandState

	batcher   *batcher        // nil unless the plan has batches
	restamper *deps.Restamper // nil without Accept
	missing   []string        // see deps.Verdict.MissingShared
}

func (r *revision) reviseAll(verdict deps.Verdict) {
	h, plan, p := &r.earlier.history, r.run.plan, r.progress
	r.found.hadSuccess = make([]bool, plan.Items)
	if plan.Batches {
		r.batcher = &batcher{plan: plan, list: r.list, history: h, resized: r.resized, labels: make([]int32, plan.Items),
			lost: map[uint64]int32{}}
	}
	if r.run.opts.Accept {
		r.restamper, r.missing = deps.NewRestamper(r.run.disk(), h.Sets, r.findNamed), verdict.MissingShared
	}
	hasVoid := false
	r.earlier.visitTasks(r.next.keepName, func(number int, s *journal.TaskRecord) {
		r.next.outputs.noteForeign(s, r.list)
		switch {
		case s.Void:
			hasVoid = true
		case s.Failed:
			r.next.void(&journal.TaskRecord{Trace: s.Trace, Due: true})
		default:
			r.run.migrateOnlyCopies(h, s)
			r.revise(s, verdict.Differences[number])
		}
	})
	if hasVoid { // their outputs are leftovers unless a success that counts has them, so they come last
		h.Visit(nil, r.next.keepVoid)
	}
	r.found.warnings = append(r.found.warnings, r.compare.originals.saveEdits(p.states)...)
	r.noteAccepted()
	slices.SortFunc(p.replays, func(a, b replay) int { return int(a.item - b.item) })
	if r.batcher == nil {
		return
	}
	if r.run.opts.Mode != All && slices.Contains(p.states, Pending) {
		r.batcher.labelUnfinished(r.found.hadSuccess)
	}
	p.batches = r.batcher.form(p.states)
	r.next.put(numberUnfinished(p.batches, p.states))
	r.found.warnings = r.batcher.appendWarning(r.found.warnings)
}

// candidate is a success that has items in the list.
type candidate struct {
	*journal.TaskRecord
	decoded *deps.Trace // its trace, or nil
	items   []int       // the positions of its members in the list, or -1
	stale   string      // why it no longer counts for any member, or ""

	isHeldByPin bool // its files or its command have changed, but it is pinned
	isShared    bool // the change is that of its item, which the tasks of other combinations edit too
}

// revise handles a success that counted in the earlier run, or was held. difference is that of its trace.
func (r *revision) revise(s *journal.TaskRecord, difference deps.Difference) {
	t := s.DecodeTrace()
	if t != nil && r.earlier.writers.MarkShared(t, s.Held || s.Unlisted) {
		s.Trace = t.Encode()
	}
	s.Outdated = s.Outdated || r.compare.change.untraced != "" && s.NeedsFallback(t)
	s.Resized = s.Resized || r.resized
	hasOtherParts := r.compare.compareParts(s) != ""
	c := &candidate{TaskRecord: s, decoded: t, items: r.findMembers(s)}
	r.migrateEdits(c)
	if mentions := r.run.plan.Mentions; mentions != nil && !s.ModifiedItems() && len(c.items) == 1 && mentions(c.items[0]) {
		s.Reason = "its result mentions the former directory"
	}
	s.Reason = cmp.Or(s.Reason, r.compare.lost.find(s, t))
	switch {
	case len(c.items) == 0 || slices.Max(c.items) < 0:
		if s.KeepsFormerParts() {
			s.FormerParts = r.compare.former.update(s.FormerParts)
		} else {
			s.Outdated = s.Outdated || hasOtherParts
		}
		r.next.keepUnlisted(s, t)
		return
	case slices.ContainsFunc(c.items, func(item int) bool { return r.run.plan.isLost(item, s) }):
		for _, m := range s.Members {
			r.found.noteRepeated(&m)
		}
		s.Due = true
		r.next.void(s)
		return
	case r.run.opts.Mode == All:
		r.next.voidOutputs(s)
		return
	}

	c.stale = cmp.Or(r.compare.compareCommand(s, t), difference.String())
	c.isShared = r.run.plan.Combination != nil && c.stale == difference.String() &&
		s.AnyMember(func(m *journal.Member) bool { return slices.Contains(r.compare.itemPaths(m.Name), difference.Path) })
	done := r.doneMembers(c)
	repeats := !slices.Contains(done, true)
	if !repeats || !s.Held { // otherwise its items are as unfinished as the earlier run has left them
		r.noteMembers(c, done, hasOtherParts || r.run.opts.Rerun)
	}
	if repeats {
		s.Due = !r.hold(c)
		isInbox := s.HasOnlyCopies() && s.AnyMember(func(m *journal.Member) bool { return runpath.IsDir(m.Name) }) // new files have arrived
		s.Redone = !slices.Contains(c.items, -1) && !isInbox
		r.next.void(s)
		return
	}
	s.FormerParts = r.formerPartsOfPin(c)
	s.Outdated, s.Held = s.Outdated || hasOtherParts && s.FormerParts == 0, false
	if r.run.opts.Accept {
		r.accept(c)
	}
	if r.run.opts.Command.Inherits && (c.stale == "" || r.run.opts.Accept) {
		s.Variables = r.compare.variables.present.ID
	}
	r.keep(c, done)
}

// noteMembers passes what has become of the members of a success to the batches and the report.
func (r *revision) noteMembers(c *candidate, done []bool, hasOtherParts bool) {
	if repeats := !slices.Contains(done, true); r.batcher != nil && !(repeats && c.isCutAgain(hasOtherParts)) {
		r.batcher.addSuccess(c.TaskRecord, c.items, repeats, r.compare)
	}
	for i, m := range c.Members {
		if item := c.items[i]; item >= 0 {
			r.found.hadSuccess[item] = true
			if !done[i] {
				r.found.noteRepeated(&m)
			}
		}
	}
}

// mayHaveEdited reports whether a task has changed its items, unless its trace shows that it can run again on those directories.
func (c *candidate) mayHaveEdited() bool {
	isTraced := c.decoded != nil && c.decoded.Gap == ""
	return c.AnyMember(func(m *journal.Member) bool {
		return m.Pinned || m.IsConsumed() || m.Modified && !(isTraced && c.HasResults() && runpath.IsDir(m.Name))
	})
}

// isCutAgain reports whether the members of a batch that runs again form new batches.
func (c *candidate) isCutAgain(hasOtherParts bool) bool {
	return c.Resized && (c.Outdated || hasOtherParts || c.HasResults())
}

// hold keeps a traced success on record while its items run again. It does not if the task has a part in a file that the user knows,
// because nothing would show what the next attempt has done to that.
func (r *revision) hold(c *candidate) (held bool) {
	t, scope := c.decoded, r.run.paths.Scope
	if slices.ContainsFunc(c.items, func(item int) bool { return r.run.redone[item] }) { // an interruption leaves it unfinished
		return false
	}
	if !r.run.opts.holdsSuccesses() || t == nil || t.Warning() != "" || c.Continued || c.ConsumedItems() {
		return false
	}
	isShared := func(a deps.Access) bool {
		return a.IsWritten() && r.earlier.writers.Role(a, scope) == deps.SharedRole && !scope.IsHidden(a.Path)
	}
	if slices.ContainsFunc(t.Accesses, isShared) {
		return false
	}
	if c.Stdout = r.progress.stdout.AdoptHeld(c.Stdout); c.Stdout.Size < 0 {
		return false
	}
	c.Held, c.FormerParts = true, r.compare.former.update(c.FormerParts)
	r.next.carry(c.TaskRecord, t)
	return true
}

// findMembers returns the positions of the members of a success in the list. It has -1 for those that the list lacks, and for those for
// which another success counts.
func (r *revision) findMembers(s *journal.TaskRecord) []int {
	items := make([]int, len(s.Members))
	for i, m := range s.Members {
		item := r.list.find(m.Name, m.Repeat)
		if item >= 0 && r.progress.states[item] == Pending {
			r.found.hadSuccess[item] = r.found.hadSuccess[item] || !s.Held
		} else {
			item = -1
		}
		items[i] = item
	}
	return items
}

// keep makes a success count for the members that are done.
func (r *revision) keep(c *candidate, done []bool) {
	p, mode := r.progress, r.run.opts.Mode
	var kept, dropped []journal.Member
	first := r.run.plan.Items
	for i, m := range c.Members {
		if !done[i] {
			dropped = append(dropped, m)
			continue
		}
		kept = append(kept, m)
		p.states[c.items[i]] = Done
		first = min(first, c.items[i])
		switch wouldRepeat := c.stale != "" || m.OtherModes; {
		case !m.IsEdited() && !m.Pinned:
		case r.leavesOutdated(c, c.items[i]):
			r.found.notePinned(&p.outdated, &m, c.items[i])
		case wouldRepeat && mode == Resume:
			r.found.notePinned(&r.found.held, &m, c.items[i])
		}
	}
	if len(dropped) > 0 {
		c.Shrunk = c.Shrunk || !c.ModifiedItems()
		c.Partial = c.Partial || c.Stdout.Size > 0
	}
	if c.Stdout.Size > 0 {
		if c.Partial {
			r.found.staleStdout.add(kept[0].Name)
		}
		p.replays = append(p.replays, replay{int32(first), int32(len(kept)), c.Stdout.Offset, c.Stdout.Size})
	}
	if c.Continued {
		p.continued = append(p.continued, first)
	}
	p.finished++
	if c.NeedsFallback(c.decoded) {
		r.found.reusesUntraced = true
	}
	if c.decoded == nil || c.decoded.Warning() != "" {
		r.found.noteUntraced(max(c.Run, c.Accepted))
	}
	if r.mustYieldOutputs(c, done) {
		r.yieldOutputs(c)
	}
	switch plan := r.run.plan; {
	case !r.hasOtherOut(c, first) || !r.hasEdited(c):
	case r.run.opts.Accept:
		c.Signature = plan.signature(plan.unit(first))
	default:
		c.Reason = otherOutReason
	}
	r.next.outputs.add(c.Outputs...)
	for _, name := range c.Outputs {
		r.run.plan.KeepOutput(name)
	}
	r.next.void(&journal.TaskRecord{Members: dropped})
	c.Members, c.Unlisted = kept, c.Unlisted && mode == OnlyFailed
	r.next.carry(c.TaskRecord, c.decoded)
}

// mustYieldOutputs reports whether other tasks may need the names of the outputs of a success that stays, because it cannot run again:
// the rest of its batch runs, or another row has its number now.
func (r *revision) mustYieldOutputs(c *candidate, done []bool) bool {
	plan := r.run.plan
	if len(c.Outputs) == 0 || !c.ModifiedItems() {
		return false
	}
	for i, item := range c.items {
		if item >= 0 && (!done[i] || c.Members[i].Pinned && !plan.Batches && plan.hasOtherLine(item, c.TaskRecord)) {
			return true
		}
	}
	return false
}

// yieldOutputs lets other tasks replace the outputs of a success. Nothing can make them again, so they move aside then.
func (r *revision) yieldOutputs(c *candidate) {
	if !r.run.opts.DryRun {
		r.run.opts.OnlyCopies.Add(c.Outputs...)
	}
	c.Outputs, c.Versions, c.Digests, c.Written = nil, nil, nil, stamp.Stamp{}
}

// doneMembers returns which members of a success need not run again. If there are any, it adopts the stdout.
func (r *revision) doneMembers(c *candidate) []bool {
	unchanged, consumed := r.compareMembers(c)
	counts := slices.Contains(unchanged, true) && r.stillCounts(c, unchanged)
	if r.run.plan.Groups && (slices.Contains(consumed, false) || !r.run.plan.isSameUnit(c.TaskRecord, c.items)) {
		clear(consumed) // its task reports the missing files
	}
	if counts || slices.Contains(consumed, true) {
		c.Stdout = r.progress.stdout.Adopt(c.Stdout)
	}
	if counts && c.Stdout.Size >= 0 {
		return unchanged
	}
	reason := "its batch or group changed"
	if counts {
		reason = "its stdout was not kept (the limit is 1 GiB)"
	}
	done := slices.Clone(consumed)
	for i, m := range c.Members {
		switch {
		case consumed[i]:
			r.found.cannotRunAgain.add(m.Name)
		case !unchanged[i]:
		case counts && r.isPinned(c, &m):
			done[i], c.stale = true, cmp.Or(c.stale, reason)
		default:
			r.found.noteReason(c.items[i], reason)
		}
	}
	return done
}

// isPinned reports whether a member runs again only if it changes. A group runs as a whole, so one member pins all.
func (r *revision) isPinned(c *candidate, m *journal.Member) bool {
	return c.Pins(m) || r.run.plan.Groups && c.IsPinned()
}

// compareMembers returns which members of a success have no reason of their own to run again, and which cannot because their task has
// consumed them.
func (r *revision) compareMembers(c *candidate) (unchanged, consumed []bool) {
	onlyFailed := r.run.opts.Mode == OnlyFailed
	common := r.commonReason(c)
	held := common != "" && c.IsPinned() // nothing is a reason to edit a file twice, because its original is gone
	if held {
		c.stale, c.isHeldByPin, common = common, true, ""
	}
	if onlyFailed && common != "" { // it only reports changes
		r.found.noteKept(common)
		common = ""
	}
	keepsChanged := onlyFailed && !r.run.plan.hasPieces() // pieces of two versions of a file must not be mixed

	unchanged, consumed = make([]bool, len(c.items)), make([]bool, len(c.items))
	for i, item := range c.items {
		if item < 0 {
			continue
		}
		m, reason := &c.Members[i], common
		switch {
		case reason != "":
		case held && !m.IsConsumed() && !r.isPinned(c, m):
			reason = c.stale
		default:
			reason = r.compare.revalidateMember(c.TaskRecord, c.decoded, m, item)
		}
		unchanged[i], consumed[i] = reason == "" || keepsChanged, r.earlier.staysConsumed(m)
		switch {
		case reason == "":
		case keepsChanged:
			r.found.noteKept(reason)
		case !consumed[i]:
			r.found.noteReason(item, reason)
		}
	}
	return unchanged, consumed
}

// commonReason returns why all members of a success run again, or "".
func (r *revision) commonReason(c *candidate) string {
	if c.stale != "" {
		return c.stale
	}
	if reason := r.compare.revalidateOutputs(c.TaskRecord); reason != "" {
		return reason
	}
	plan := r.run.plan
	if r.run.opts.Mode != Resume || plan.Batches || c.mayHaveEdited() {
		return ""
	}
	usesPosition := plan.Key(plan.unit(slices.Max(c.items))) != ""
	if usesPosition && (slices.Contains(c.items, -1) || !plan.isSameUnit(c.TaskRecord, c.items)) {
		return otherOutReason // with another {#}, the command names the files of another item
	}
	return ""
}

// stillCounts reports whether a success counts for its unchanged members. Nobody knows which part of what a task has written belongs
// to which member, so they count for all or none, unless running again would modify items twice.
func (r *revision) stillCounts(c *candidate, unchanged []bool) bool {
	plan, all := r.run.plan, !slices.Contains(unchanged, false)
	switch {
	case plan.Groups:
		return all && plan.isSameUnit(c.TaskRecord, c.items)
	case r.run.opts.Mode == OnlyFailed, c.mayHaveEdited():
		return true
	case !plan.Batches:
		return all && plan.isSameUnit(c.TaskRecord, c.items)
	case c.Resized && c.HasResults():
		for _, item := range c.items {
			r.found.noteReason(item, "-n or -max-bytes changed")
		}
		return false
	case !all || c.Shrunk:
		return false
	}
	return c.Stdout.Size == 0 || isConsecutive(c.items) // its stdout needs one position among that of other items
}

func isConsecutive(items []int) bool {
	return slices.IsSorted(items) && items[len(items)-1]-items[0] == len(items)-1
}
