package outdir

import (
	"slices"

	"github.com/sheaf-run/agent/command/aside"
	"github.com/sheaf-run/agent/command/removals"
	"github.com/sheaf-run/agent/command/run/onlycopy"
	"github.com/sheaf-run/agent/command/run/place/move"
)

// Guard has what a commit needs to know about the files that it replaces. Each field may be nil.
type Guard struct {
	OnlyCopies *onlycopy.Marks
	// IsEdited reports whether a file has changed since a task wrote it. It may add marks that it finds in old records.
	IsEdited func(name string) bool
	Removals *removals.Log
}

// protect moves the files aside that the commit must not destroy, and marks the new ones if they are only copies. Both precede the
// commit, so a kill leaves no only copy without its mark.
func (c *commit) protect() error {
	d := c.dir
	consumed, err := d.hasConsumed(c.partition, c.root, c.files)
	if err != nil {
		return err
	}
	slices.Sort(c.replaced)
	for _, name := range c.files {
		_, exists := slices.BinarySearch(c.replaced, name)
		isEdited := exists && d.Guard.IsEdited != nil && d.Guard.IsEdited(name)
		isOnlyCopy := d.Guard.OnlyCopies.Has(name)
		var destination *aside.Dir
		switch {
		case !exists:
		case isOnlyCopy, consumed, d.KeepReplaced: // if this task has consumed a file, so has most likely an earlier one without a mark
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
