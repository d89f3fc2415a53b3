package outdir

import (
	"os"
	"slices"

	"github.com/sheaf-run/agent/resume/onlycopy"
	"github.com/sheaf-run/agent/userfiles/move"
	"github.com/sheaf-run/agent/userfiles/removals"
)

// Guard has what a commit needs to know about the files that it replaces. Each field may be nil.
type Guard struct {
	OnlyCopies *onlycopy.Marks
	// FindOutput reports whether a task has written a file, and whether that has changed since. It may add marks that it finds in old
	// records.
	FindOutput func(name string) (isRecorded, isEdited bool)
	Removals   *removals.Log
}

func (g Guard) find(name string) (isRecorded, isEdited bool) {
	if g.FindOutput == nil {
		return false, false
	}
	return g.FindOutput(name)
}

// isOutputLink reports whether a name is a link that a task has written. It may lead to an item, so a directory replaces it.
func (c *commit) isOutputLink(name string) bool {
	if _, err := os.Readlink(c.dir.Path(name)); err != nil {
		return false
	}
	_, isTaken := c.dir.Owner(name)
	isRecorded, isEdited := c.dir.Guard.find(name)
	return !isTaken && isRecorded && !isEdited
}

// protect moves the files aside that the commit must not destroy, and marks the new ones if they are only copies. Both precede the
// commit, so a kill leaves no only copy without its mark.
func (c *commit) protect() error {
	d := c.dir
	consumed, err := d.hasConsumed(c.partition, c.root, c.files, c.inspection)
	if err != nil {
		return err
	}
	slices.Sort(c.replaced)
	for _, name := range c.files {
		_, exists := slices.BinarySearch(c.replaced, name)
		isRecorded, isEdited := false, false
		if exists {
			isRecorded, isEdited = d.Guard.find(name)
		}
		isOnlyCopy := d.Guard.OnlyCopies.Has(name)
		var destination *move.Aside
		switch {
		case !exists:
		case isOnlyCopy, consumed, d.KeepReplaced: // if this task has consumed a file, so has most likely an earlier one without a mark
			destination = d.replacedOnlyCopies
		case c.linkedOut[name] && !isRecorded: // it may be an input
			destination = d.replacedOnlyCopies
		case isEdited:
			destination = d.replacedEdits
		}
		if destination != nil && move.SameContent(d.Path(name), join(c.root, name)) {
			continue
		}
		if destination != nil || isOnlyCopy {
			d.Guard.Removals.Add(removals.Displaced, d.Path(name))
		}
		if destination != nil {
			if err := destination.Move(d.Path(name), name); err != nil {
				return err
			}
		}
		if isOnlyCopy && !consumed {
			d.Guard.OnlyCopies.Remove(name)
		}
	}
	if consumed {
		d.Guard.OnlyCopies.Add(c.files...)
	}
	return nil
}

// ReportEdited returns the warning about the edited files that this run has moved aside, if any.
func (d *Dir) ReportEdited() []string { return d.replacedEdits.Report() }
