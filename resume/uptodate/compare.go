package uptodate

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/resume/untraced"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// comparer compares the successes of earlier runs with the present files. Its methods return why one no longer counts, or "". Those
// named revalidate also update the stamps of a success that still counts, for the new journal.
//
// A task that is pinned does not run again for a change to anything but its item, because it would work on what it has left.
type comparer struct {
	run       *run
	earlier   *Earlier
	list      *itemList
	change    commandChange
	former    *formerParts
	fallback  *untraced.Fallback
	originals *originals
	variables *variables
	edited    map[uint64]stamp.Stamp // see isEditedBySibling
	lost      *lostWrites
}

func newComparer(r *run, e *Earlier, list *itemList, command *commandState) *comparer {
	e.fallback.BelongsToItems = newItemFiles(r, e.fallback.Products)
	return &comparer{run: r, earlier: e, list: list, change: command.change, former: newFormerParts(command), fallback: e.fallback,
		originals: newOriginals(r), variables: newVariables(r, &e.history), lost: newLostWrites(r, e, list)}
}

// hasStaleCheckpoints reports whether checkpoints exist and are invalid. They have no trace, so a change to any script, or to an
// untraced input, invalidates them.
func (c *comparer) hasStaleCheckpoints() bool {
	saved, _ := fs.Glob(os.DirFS(c.run.dir), "checkpoints/*/checkpoint/*") // the pattern is valid
	if len(saved) == 0 {
		return false
	}
	return c.change.untraced != "" || c.fallback.LastScriptChange().IsAfter(c.earlier.history.LastRun().Start)
}

// compareParts compares the parts of the command that all results depend on.
func (c *comparer) compareParts(s *journal.TaskRecord) (reason string) {
	switch {
	case !s.KeepsFormerParts():
		return c.change.all
	case c.former.update(s.FormerParts) == 0:
		return ""
	}
	return cmp.Or(c.change.all, c.earlier.history.Changed, "the command changed")
}

// compareCommand compares what all members of a success depend on, apart from its trace t and its {out}.
func (c *comparer) compareCommand(s *journal.TaskRecord, t *deps.Trace) (reason string) {
	h := &c.earlier.history
	switch reason := c.compareParts(s); {
	case c.run.opts.Rerun:
		return phrase.RemedyRerunIsSet
	case c.run.opts.Accept:
		return ""
	case reason != "", s.Reason != "":
		return cmp.Or(reason, s.Reason)
	case s.Outdated:
		return cmp.Or(c.change.untraced, h.Changed, "the command changed")
	}
	if reason := c.variables.compare(s, t, c.itemPaths); reason != "" || !s.NeedsFallback(t) {
		return reason
	}
	began := s.Run
	if s.Continued { // its checkpoint is older
		began = min(began, h.Since)
	}
	if script := c.fallback.LastScriptChange(); script.IsAfter(max(began, s.Accepted)) {
		return fmt.Sprintf("%q changed", script.Path)
	}
	return c.change.untraced
}

// revalidateOutputs compares the outputs of a success with what its task has left. It drops their versions if it replaces their stamp.
func (c *comparer) revalidateOutputs(s *journal.TaskRecord) (reason string) {
	out, isGone := c.run.out, c.run.isOutputGone
	now := stampOutputs(out, s.Outputs, s.Written)
	if now.Content == s.Written.Content {
		isOneFile := now.Visible != 0 && len(s.Outputs) == 1
		if isOneFile || !slices.ContainsFunc(s.Outputs, isGone) {
			if now.Visible != s.Written.Visible {
				s.Versions = nil
			}
			s.Written = now
			return c.compareOutputModes(s)
		}
	}
	if plan := c.run.plan; s.Unlisted && plan.hasRows() && !plan.Sweep && !slices.ContainsFunc(s.Outputs, isGone) {
		return fmt.Sprintf("%q changed", out.label(s.Outputs[0])) // another row may have had its number, so no flag excuses that
	}
	versions, anyIgnored := outputVersions(out, s), false
	if c.run.opts.Accept && !slices.ContainsFunc(s.Outputs, isGone) {
		s.Written, s.Versions = now, versions // so -prune still knows that they were edited
		return ""
	}
	for i, name := range s.Outputs {
		switch path := out.label(name); {
		case c.run.isIgnoredOutput(name):
			anyIgnored = true
		case isGone(name):
			return fmt.Sprintf("%q is gone", path)
		case out.version(name) != versions[i]:
			return fmt.Sprintf("%q changed", path)
		}
	}
	if anyIgnored {
		return ""
	}
	// The stamp of all outputs differs, but their versions do not show which one has changed.
	return fmt.Sprintf("%q changed", out.label(s.Outputs[0]))
}

// compareOutputModes compares the executable bits of outputs that have just been stamped.
func (c *comparer) compareOutputModes(s *journal.TaskRecord) (reason string) {
	for _, name := range s.Outputs {
		if path := c.run.out.label(name); stamp.Contents().HasOtherMode(path) && !c.run.isIgnoredOutput(name) {
			return fmt.Sprintf("%q changed", path)
		}
	}
	return ""
}

// revalidateMember compares an item with its state after its task. It also sets m.otherModes.
func (c *comparer) revalidateMember(s *journal.TaskRecord, t *deps.Trace, m *journal.Member, item int) (reason string) {
	plan := c.run.plan
	if c.run.redone[item] {
		return phrase.RemedyRedoNamesIt
	}
	files := plan.statItem(item)
	m.OtherModes = plan.Files && files.Modes != m.Modes
	now, changed := m.Stamp, true
	// The contents know a copy, unless it is older than they are. A set without files has only what is visible.
	mayBeCopy := len(files.Files) > 0 && !c.run.opts.ByTime && (m.Modified || m.Pinned || !c.earlier.history.HasContents)
	if files.Stamp.Visible == m.Stamp.Visible || mayBeCopy || files.HasDigests() {
		now = files.Read(m.Stamp, m.Modified)
		changed = now.Content != m.Stamp.Content
	}
	if m.Pinned {
		changed = c.originals.hasPinnedChanged(s, m, &files, changed)
	}
	changed = changed && !c.isEditedBySibling(s, m, &files)
	if changed || (m.OtherModes && !m.Modified && !m.Pinned) {
		return fmt.Sprintf("%q changed", plan.label(m.Name))
	}
	if m.Stamp = now; m.Pinned && !m.Modified || len(m.Dirs) > 0 { // 0.10.0 has not read them
		completePin(m, &files)
	}
	if m.IsConsumed() || m.Pinned || !s.NeedsFallback(t) {
		return ""
	}
	return cmp.Or(c.compareReported(t, item), c.fallback.RevalidateNamed(s, m, plan.namedGlobs(item)), c.fallback.CompareProducts(m))
}

// isEditedBySibling reports whether an item that a task has changed is as the task of another combination has left it.
func (c *comparer) isEditedBySibling(s *journal.TaskRecord, m *journal.Member, files *stamp.Set) bool {
	if c.run.plan.Combination == nil || !m.Modified && !m.Pinned || s.Held || s.Unlisted {
		return false
	}
	if c.edited == nil {
		c.edited = map[uint64]stamp.Stamp{}
		c.earlier.history.Visit(nil, func(s *journal.TaskRecord) {
			for _, m := range s.Members {
				if m.IsEdited() {
					c.edited[m.Stamp.Visible] = m.Stamp // it covers the paths
				}
			}
		})
	}
	left, found := c.edited[files.Stamp.Visible]
	return found && files.Read(left, true).Content == left.Content
}

// compareReported returns a change that the caller has found in the files of an item without a trace.
func (c *comparer) compareReported(t *deps.Trace, item int) (reason string) {
	if c.run.plan.Changed == nil || t != nil && t.Warning() == "" {
		return ""
	}
	for _, path := range c.run.plan.Changed(item) {
		if !c.run.paths.IsIgnored(path) && (!c.run.opts.Accept || runpath.IsGone(path)) {
			return fmt.Sprintf("%q changed", c.run.paths.Clean(path))
		}
	}
	return ""
}

// mayHaveWrittenOutsideOut reports whether a task may have written files outside {out}. item is any item of the list.
func (c *comparer) mayHaveWrittenOutsideOut(s *journal.TaskRecord, item int) bool {
	if t := s.DecodeTrace(); t != nil {
		return slices.ContainsFunc(t.Accesses, func(a deps.Access) bool {
			return a.IsWritten() && deps.Stem(a.Path) == untraced.StemOf(s.Members[0].Name)
		})
	}
	return !c.earlier.history.Ended || len(c.fallback.Products) > 0 || len(c.run.plan.namedGlobs(item)) > 0
}
