package outdir

import (
	"os"
	"slices"

	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/onlycopy"
	"github.com/sheaf-run/agent/userfiles/move"
	"github.com/sheaf-run/agent/userfiles/removals"
)

// Guard has what a commit needs to know about the files that it replaces. Each field may be nil.
type Guard struct {
	OnlyCopies *onlycopy.Marks
	// FindOutput reports whether a task has written a file, and whether that has changed since. If there are items, a file that the
	// task of another has written counts as changed. It may add marks that it finds in old records.
	FindOutput func(name string, items []string) (isRecorded, isEdited bool)
	Removals   *removals.Log
}

// find is [Guard.FindOutput] for the items of the commit.
func (c *commit) find(name string) (isRecorded, isEdited bool) {
	switch d := c.dir; {
	case d.Guard.FindOutput == nil:
		return false, false
	case d.Items == nil:
		return d.Guard.FindOutput(name, nil)
	default:
		return d.Guard.FindOutput(name, d.Items(c.partition))
	}
}

// isOutputLink reports whether a name is a link that a task has written. It may lead to an item, so a directory replaces it.
func (c *commit) isOutputLink(name string) bool {
	if _, err := os.Readlink(c.dir.Path(name)); err != nil {
		return false
	}
	_, isTaken := c.dir.Owner(name)
	isRecorded, isEdited := c.find(name)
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
			isRecorded, isEdited = c.find(name)
		}
		isOnlyCopy := d.Guard.OnlyCopies.Has(name)
		if exists {
			keepPrivate(d.Path(name), join(c.root, name))
		}
		var destination *move.Aside
		switch {
		case !exists:
		case isOnlyCopy, consumed, d.KeepReplaced: // if this task has consumed a file, so has most likely an earlier one without a mark
			destination = d.replacedOnlyCopies
		case c.linkedOut[name] && !isRecorded: // it may be an input
			destination = d.replacedOnlyCopies
		case isEdited, !isRecorded && d.Guard.FindOutput != nil:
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

// keepPrivate takes the permissions from a new file that the group and others did not have for the one that it replaces.
func keepPrivate(old, staged string) {
	const shared = 0o066
	before, err := netfs.Lstat(old)
	if err != nil {
		return
	}
	denied := ^before.Mode().Perm() & shared
	denied |= denied & 0o044 >> 2 // who may not read may not execute
	if now, err := os.Lstat(staged); err == nil && now.Mode().IsRegular() && now.Mode()&denied != 0 && inode.Of(now).Links <= 1 {
		_ = os.Chmod(staged, now.Mode()&^denied) // some file systems have no modes; a further link may be an input
	}
}

// ReportEdited returns the warning about the edited or foreign files that this run has moved aside, if any.
func (d *Dir) ReportEdited() []string { return d.replacedEdits.Report() }
