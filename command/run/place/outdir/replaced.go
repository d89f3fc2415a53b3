package outdir

import (
	"os"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/resume/onlycopy"
	"github.com/sheaf-run/agent/sheaf"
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

// protect judges which files the commit must keep, and marks the new ones if they are only copies. That precedes the moves, so a kill
// leaves no only copy without its mark. It returns the names whose marks are obsolete after the moves.
func (c *commit) protect() (unmarked []string, err error) {
	d := c.dir
	consumed, err := d.hasConsumed(c.partition, c.root, c.files, c.inspection)
	if err != nil {
		return nil, err
	}
	replaced := map[string]*deliver.Change{}
	for i, move := range c.moves {
		if move.Seen != nil && move.Seen.Mode().IsRegular() {
			replaced[move.Name] = &c.moves[i]
		}
	}
	for _, name := range c.files {
		var keep deliver.Reason
		if move := replaced[name]; move != nil {
			keep = c.whyKeep(name, consumed)
			if err := deliver.KeepPrivate(deliver.Host, d.Path(name), move.Staged); err != nil {
				return nil, err
			}
			if keep != "" && deliver.SameContent(d.Path(name), move.Staged) {
				continue
			}
			move.Keep = keep
		}
		isOnlyCopy := d.Guard.OnlyCopies.Has(name)
		if keep != "" || isOnlyCopy {
			d.Guard.Removals.Add(removals.Displaced, d.Path(name))
		}
		if isOnlyCopy && !consumed {
			unmarked = append(unmarked, name)
		}
	}
	if consumed {
		d.Guard.OnlyCopies.Add(c.files...)
	}
	return unmarked, nil
}

// journalsOfOthers returns the outputs of other items that are named like journals of this task's. They stay: a command may copy
// each file of a database.
func (c *commit) journalsOfOthers() (stay []deliver.Change) {
	d := c.dir
	for _, move := range c.moves {
		if !d.files.HasJournal(move.Name, move.Seen) {
			continue
		}
		for _, suffix := range sheaf.JournalSuffixes {
			name := move.Name + suffix
			owner, isTaken := d.Owner(name)
			isOfOther := isTaken && owner != c.partition && owner != Item
			if isRecorded, isEditedOrOthers := c.find(name); !isTaken && isRecorded && isEditedOrOthers {
				_, isEdited := d.Guard.FindOutput(name, nil)
				isOfOther = !isEdited
			}
			if isOfOther {
				stay = append(stay, deliver.Change{Name: name, Stays: true})
			}
		}
	}
	return stay
}

// whyKeep judges an existing regular file. If this task has consumed a file, so has most likely an earlier one that has left no mark.
func (c *commit) whyKeep(name string, consumed bool) deliver.Reason {
	d := c.dir
	switch isRecorded, isEdited := c.find(name); {
	case d.Guard.OnlyCopies.Has(name), consumed, d.KeepReplaced:
		return deliver.OnlyCopy
	case c.linkedOut[name] && !isRecorded: // it may be an input
		return deliver.OnlyCopy
	case isEdited, !isRecorded && d.Guard.FindOutput != nil:
		return deliver.Edited
	}
	return ""
}

// ReportKept returns the warnings about the files that this run has moved aside.
func (d *Dir) ReportKept() []string { return d.files.Report() }
