package uptodate

import (
	"errors"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// otherOutReason stays with a pinned success that has yielded its outputs, even if it gets its former number back.
const otherOutReason = "its number or its {out} changed"

// Err returns an error if results stay missing or out of date, because their tasks do not run on what they have edited.
func (p *Progress) Err() error {
	if p.outdated.count == 0 {
		if p.run.opts.Command.OutDir != "" && slices.Contains(p.states, Withheld) { // a warning has the remedy
			return errors.New("the outputs of the skipped items are missing or out of date")
		}
		return nil
	}
	return errors.New(p.outdated.appendTo(nil,
		"the results of %s are missing or out of date, but their tasks have edited files\n"+
			"to keep the results as they are, "+phrase.RemedyAccept+"; to run the tasks again, "+p.outdated.redo(), "item")[0])
}

// leavesOutdated reports whether the pin of a success leaves its results missing or out of date. item is one of those that are done.
func (r *revision) leavesOutdated(c *candidate, item int) bool {
	if r.run.opts.Mode != Resume || r.run.opts.Accept {
		return false
	}
	return (c.isHeldByPin && !c.isShared || c.Reason == otherOutReason || r.hasOtherOut(c, item)) && r.hasEdited(c)
}

// hasOtherOut reports whether the {out} of a pinned task would have another name or number now.
func (r *revision) hasOtherOut(c *candidate, item int) bool {
	plan := r.run.plan
	if plan.Batches || !c.AnyMember(func(m *journal.Member) bool { return m.Pinned }) {
		return false
	}
	out, _, _ := strings.Cut(plan.Key(plan.unit(item)), "\x00")
	return out != "" && plan.hasOtherLine(item, c.TaskRecord)
}

// hasEdited reports whether a pinned task has left files on which it could run again, unlike one that has only consumed its input.
func (r *revision) hasEdited(c *candidate) bool {
	o := r.compare.originals
	isEditedFile := func(m *journal.Member) bool { return m.IsEdited() && !runpath.IsDir(m.Name) }
	return !c.ConsumedItems() && (c.AnyMember(isEditedFile) || slices.ContainsFunc(c.items, func(item int) bool {
		return item >= 0 && slices.ContainsFunc(o.editRoots(item), func(root string) bool { return o.edits.Get(root) != 0 })
	}))
}

// formerPartsOfPin returns the FormerParts of a success that stays. With them, undoing an edit of the command ends the failure.
func (r *revision) formerPartsOfPin(c *candidate) deps.SetID {
	if !c.isHeldByPin || c.decoded == nil || r.run.opts.Accept {
		return 0
	}
	return r.compare.former.update(c.FormerParts)
}

// forgetMissingOutputs lets a pinned success count without them.
func (r *revision) forgetMissingOutputs(c *candidate) {
	c.stale = ""
	if slices.ContainsFunc(c.Outputs, r.run.isOutputGone) {
		c.Outputs, c.Versions, c.Digests = slices.DeleteFunc(c.Outputs, r.run.isOutputGone), nil, nil
		describeOutputs(r.run.out, c.TaskRecord, deps.View{})
	}
	if c.decoded != nil {
		c.decoded.Accesses = slices.DeleteFunc(c.decoded.Accesses, func(a deps.Access) bool {
			return a.IsWritten() && a.Stamp.Kind != deps.Absent && runpath.IsGone(a.Path)
		})
	}
}
