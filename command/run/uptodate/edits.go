package uptodate

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/aside"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/remedy"
	"github.com/sheaf-run/agent/command/run/ledger"
	"github.com/sheaf-run/agent/command/run/stamp"
	"github.com/sheaf-run/agent/internal/deps"
)

// maxSavedBytes bounds the copies for one item, so that they fill no disk unasked.
const maxSavedBytes = 1 << 30

// editLedger has the deps.SizeAndTime with which tasks have left the originals that they edited. It has savedBit alone for each
// directory of an item with such files.
type editLedger struct{ *ledger.Ledger }

// savedBit takes the place of a bit of the hash. It says that the file has been copied aside, as it is or before earlier edits.
const savedBit = 1

// copySuffix follows the path of a file in the key of the deps.SizeAndTime of its copy.
const copySuffix = "\x00copy"

// add notes a file that a task has just edited, and the roots that lead to it. wasChecked says that findUnsaved has preceded the task.
func (l editLedger) add(path string, wasChecked bool, roots ...string) {
	info, err := stamp.Lstat(path)
	if err != nil || !info.Mode().IsRegular() {
		return
	}
	value := deps.SizeAndTime(info) &^ savedBit
	if wasChecked {
		value |= l.Get(path) & savedBit
	}
	l.Set(path, value)
	for _, root := range roots {
		if root != path {
			l.Set(root, savedBit)
		}
	}
}

// matches reports whether a file has the size and the time of a key.
func (l editLedger) matches(key string, info fs.FileInfo) bool {
	return l.Get(key)|savedBit == deps.SizeAndTime(info)|savedBit
}

func (l editLedger) noteSaved(path string) {
	l.Set(path, l.Get(path)|savedBit)
	l.Set(path+copySuffix, l.Get(path))
}

// findUnsaved returns the files at and below root that are as tasks have edited them, and have no copy, and the links there. It forgets the
// files that have changed.
func (l editLedger) findUnsaved(root string) (paths, links []string, bytes int64) {
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error { // returns no error
		if err == nil && e.Type() == fs.ModeSymlink {
			links = append(links, path)
		}
		path = filepath.ToSlash(path)
		if l.Get(path) == 0 {
			return nil
		}
		switch info, err := stamp.Lstat(path); {
		case err != nil, !info.Mode().IsRegular():
		case l.matches(path+copySuffix, info), // the user may have moved the copy back
			l.matches(path, info) && l.Get(path)&savedBit == 0:
			l.add(path, false)
			paths, bytes = append(paths, path), bytes+info.Size()
		case !l.matches(path, info):
			l.Set(path, 0)
		}
		return nil
	})
	return paths, links, bytes
}

// editSaver copies edited originals aside before their tasks run again.
type editSaver struct {
	*originals
	copies   *aside.Dir
	saved    map[string]bool // by each root that was visited: many rows may name one directory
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
		hint := "touch those files"
		if stamp.Contents() != nil {
			hint = remedy.NoResume
		}
		warnings = s.unsaved.appendTo(warnings, "skipping the items of %s that tasks have edited, and that cannot be copied aside first\n"+
			strings.ReplaceAll(s.firstErr.Error(), "%", "%%")+"; to repeat the items without a copy, "+hint, "file")
	}
	return warnings
}

// saveUnit reports whether the items of a unit may run.
func (s *editSaver) saveUnit(first, end int) bool {
	var pending, roots, paths []string
	for item := first; item < end; item++ {
		pending = append(pending, s.editRoots(item)...)
	}
	var total int64
	mayRun := true
	for ; len(pending) > 0; pending = pending[1:] {
		root := pending[0]
		if isSaved, visited := s.saved[root]; visited || s.edits.Get(root) == 0 {
			mayRun = mayRun && (isSaved || !visited)
			continue
		}
		found, links, bytes := s.edits.findUnsaved(root)
		if s.saved[root] = true; len(found) > 0 {
			roots, paths, total = append(roots, root), append(paths, found...), total+bytes
		}
		pending = append(pending, s.resolve(links)...)
	}
	err := s.copyAll(paths, total)
	if err == nil {
		return mayRun
	}
	for _, root := range roots {
		s.saved[root] = false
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
		if s.edits.Get(path)&savedBit != 0 { // two roots have led to it
			continue
		}
		if err := s.copies.Copy(path, strings.TrimPrefix(path[len(filepath.VolumeName(path)):], "/")); err != nil {
			return err
		}
		s.edits.noteSaved(path)
		if s.count++; opts.OnCopied != nil {
			opts.OnCopied(s.count)
		}
	}
	return nil
}
