package uptodate

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/aside"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/ledger"
	"github.com/sheaf-run/agent/internal/deps"
)

// maxSavedBytes bounds the copies for one item, so that they fill no disk unasked.
const maxSavedBytes = 1 << 30

// editLedger has the deps.SizeAndTime with which tasks have left the originals that they edited. It has savedBit alone for each
// directory of an item with such files.
type editLedger struct{ *ledger.Ledger }

// savedBit takes the place of a bit of the hash. It says that the file has been copied aside, as it is or before earlier edits.
const savedBit = 1

// add notes a file at or below root that a task has just edited. wasChecked says that findUnsaved has preceded the task.
func (l editLedger) add(root, path string, wasChecked bool) {
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() {
		return
	}
	value := deps.SizeAndTime(info) &^ savedBit
	if wasChecked {
		value |= l.Get(path) & savedBit
	}
	l.Set(path, value)
	if root != path {
		l.Set(root, savedBit)
	}
}

// findUnsaved returns the files at and below root that are as tasks have edited them, and have no copy. It forgets those that have changed.
func (l editLedger) findUnsaved(root string) (paths []string, bytes int64) {
	if l.Get(root) == 0 {
		return nil, 0
	}
	_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error { // returns no error
		path = filepath.ToSlash(path)
		value := l.Get(path)
		if value == 0 {
			return nil
		}
		switch info, err := os.Lstat(path); {
		case err != nil, !info.Mode().IsRegular():
		case deps.SizeAndTime(info)|savedBit != value|savedBit:
			l.Set(path, 0)
		case value&savedBit == 0:
			paths, bytes = append(paths, path), bytes+info.Size()
		}
		return nil
	})
	return paths, bytes
}

// editSaver copies edited originals aside before their tasks run again.
type editSaver struct {
	*originals
	copies   *aside.Dir
	saved    map[string]bool // the roots that need nothing more: many rows may name one directory
	count    int
	unsaved  examples
	firstErr error
}

// saveEdits saves the edited originals of the pending items. It withholds those items for which it cannot, and returns warnings.
func (o *originals) saveEdits(states []State) (warnings []string) {
	plan := o.run.plan
	if o.run.opts.Mode == All || o.edits.IsEmpty() {
		return nil
	}
	defer o.flush()
	s := editSaver{originals: o, copies: aside.New(".", aside.Originals), saved: map[string]bool{}}
	for unit := range plan.Units {
		first, end := plan.Range(unit)
		if states[first] != Pending || s.saveUnit(first, end) {
			continue
		}
		for item := first; item < end; item++ {
			states[item] = Withheld
		}
	}
	warnings = s.copies.Report()
	if o.run.paths.Out != "." { // the end of the run has those of -o
		warnings = append(warnings, aside.Reminders(".")...)
	}
	if s.firstErr != nil {
		warnings = s.unsaved.appendTo(warnings, "skipping the items of %s that tasks have edited, and that cannot be copied aside first\n"+
			strings.ReplaceAll(s.firstErr.Error(), "%", "%%")+"; to repeat the items without a copy, touch those files", "file")
	}
	return warnings
}

// saveUnit reports whether the items of a unit may run.
func (s *editSaver) saveUnit(first, end int) bool {
	var roots, paths []string
	var total int64
	for item := first; item < end; item++ {
		for _, root := range s.editRoots(item) {
			if s.saved[root] || s.edits.Get(root) == 0 {
				continue
			}
			found, bytes := s.edits.findUnsaved(root)
			roots, paths, total = append(roots, root), append(paths, found...), total+bytes
			s.saved[root] = true
		}
	}
	err := s.copyAll(paths, total)
	if err == nil {
		return true
	}
	for _, root := range roots {
		delete(s.saved, root)
	}
	for _, path := range paths {
		s.unsaved.add(path)
	}
	if s.firstErr == nil {
		s.firstErr = err
	}
	return false
}

func (s *editSaver) copyAll(paths []string, bytes int64) error {
	opts := s.run.opts
	if bytes > maxSavedBytes {
		return fmt.Errorf("those of one item take %s, and the limit is 1 GiB", output.Bytes(bytes))
	}
	for _, path := range paths {
		if opts.DryRun {
			opts.Notify(fmt.Sprintf("-resume would first copy %q aside, which its task has edited", path))
			continue
		}
		if err := s.copies.Copy(path, strings.TrimPrefix(path[len(filepath.VolumeName(path)):], "/")); err != nil {
			return err
		}
		s.edits.Set(path, s.edits.Get(path)|savedBit)
		if s.count++; opts.OnCopied != nil {
			opts.OnCopied(s.count)
		}
	}
	return nil
}
