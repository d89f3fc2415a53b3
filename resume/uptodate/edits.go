package uptodate

import (
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/ledger"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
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

// contentSuffix follows either key in that of the file's hashContent. Release 0.6.0 has stored none.
const contentSuffix = "\x00content"

// hashContent only samples a large file, which many tasks may update. A wrong match costs one needless copy.
func hashContent(path string, size int64) uint64 {
	f, err := fileversion.Open(path)
	if err != nil { // no task can edit it
		return deps.Mix(uint64(size), 0)
	}
	defer func() { _ = f.Close() }() // only read
	parts := []io.Reader{io.LimitReader(f, size)}
	if size > deps.MaxHashedBytes {
		const samples, sampleBytes = 16, 64 << 10
		parts = nil
		for i := range int64(samples) {
			parts = append(parts, io.NewSectionReader(f, (size-sampleBytes)*i/(samples-1), sampleBytes))
		}
	}
	sum, _ := fileversion.DigestOf(io.MultiReader(parts...)) // likewise
	return deps.Mix(uint64(size), sum)
}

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
	l.Set(path+contentSuffix, hashContent(path, info.Size()))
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
	l.Set(path+copySuffix+contentSuffix, l.Get(path+contentSuffix))
}

// mayBeTouched reports whether a file with another time may still have the content of an edit.
func (l editLedger) mayBeTouched(path string, info fs.FileInfo) bool {
	edited, now := l.Get(path+contentSuffix), hashContent(path, info.Size())
	return edited == 0 || edited == now || l.Get(path+copySuffix+contentSuffix) == now
}

// fileList is paths and their total size.
type fileList struct {
	paths []string
	bytes int64
}

func (l *fileList) add(path string, info fs.FileInfo) {
	l.paths, l.bytes = append(l.paths, path), l.bytes+info.Size()
}

// unsavedEdits has edited files that need a copy. touched are those for whose repetition the user asks, with -redo or with another time.
type unsavedEdits struct{ asLeft, touched fileList }

// findUnsaved adds the files at and below root to found, and returns the links there. It forgets the files that have changed.
func (l editLedger) findUnsaved(root string, isRedone bool, found *unsavedEdits) (links []string) {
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
		case isRedone && (l.matches(path, info) || l.matches(path+copySuffix, info)):
			l.add(path, false)
			found.touched.add(path, info)
		case l.matches(path+copySuffix, info), // the user may have moved the copy back
			l.matches(path, info) && l.Get(path)&savedBit == 0:
			l.add(path, false)
			found.asLeft.add(path, info)
		case l.matches(path, info):
		case l.mayBeTouched(path, info):
			found.touched.add(path, info)
			l.Set(path, l.Get(path)&^savedBit)
		default:
			l.Set(path, 0)
		}
		return nil
	})
	return links
}

// editSaver copies edited originals aside before their tasks run again.
type editSaver struct {
	*originals
	copies      *deliver.Dir
	saved       map[string]bool // by each root that was visited: many rows may name one directory
	count       int
	unsaved     examples
	withheld    redoList
	unprotected examples // touched files that cannot be copied
	firstErr    error
}

// saveEdits saves the edited originals of the pending items. It withholds those items for which it cannot, and returns warnings.
func (o *originals) saveEdits(states []State) (warnings []string) {
	plan := o.run.plan
	if o.run.opts.Mode == All || o.edits.IsEmpty() {
		return nil
	}
	defer o.flush()
	s := editSaver{originals: o, copies: deliver.New(deliver.Host, "."), saved: map[string]bool{}}
	for unit := range plan.Units {
		first, end := plan.Range(unit)
		if states[first] != Pending || s.saveUnit(first, end) {
			continue
		}
		for item := first; item < end; item++ {
			states[item] = Withheld
			s.withheld.addItem(plan, item)
		}
	}
	warnings = s.copies.Report()
	warnings = s.unprotected.appendTo(warnings, "tasks run again on %s that they have already edited, and that cannot be copied aside\n"+
		"if you did not mean that, restore them from a backup", "file")
	if s.firstErr != nil {
		warnings = s.unsaved.appendTo(warnings, "skipping the items of %s that tasks have edited, and that cannot be copied aside first\n"+
			strings.ReplaceAll(s.firstErr.Error(), "%", "%%")+"; to repeat the items without a copy, "+s.withheld.redo(), "file")
	}
	return warnings
}

// saveUnit reports whether the items of a unit may run.
func (s *editSaver) saveUnit(first, end int) bool {
	var pending, roots []string
	isRedone := false
	for item := first; item < end; item++ {
		pending, isRedone = append(pending, s.editRoots(item)...), isRedone || s.run.redone[item]
	}
	var found unsavedEdits
	mayRun := true
	for ; len(pending) > 0; pending = pending[1:] {
		root := pending[0]
		if isSaved, visited := s.saved[root]; visited || s.edits.Get(root) == 0 {
			mayRun = mayRun && (isSaved || !visited)
			continue
		}
		before := len(found.asLeft.paths)
		links := s.edits.findUnsaved(root, isRedone, &found)
		if s.saved[root] = true; len(found.asLeft.paths) > before {
			roots = append(roots, root)
		}
		pending = append(pending, s.resolve(links)...)
	}
	s.saveTouched(found.touched)
	err := s.copyAll(found.asLeft)
	if err == nil {
		return mayRun
	}
	for _, root := range roots {
		s.saved[root] = false
	}
	for _, path := range found.asLeft.paths {
		s.unsaved.add(path)
	}
	if s.firstErr == nil {
		s.firstErr = err
	}
	return false
}

func (s *editSaver) saveTouched(files fileList) {
	if s.copyAll(files) == nil {
		return
	}
	for _, path := range files.paths {
		if s.edits.Get(path)&savedBit == 0 {
			s.unprotected.add(path)
		}
	}
}

func (s *editSaver) copyAll(files fileList) error {
	opts := s.run.opts
	if files.bytes > maxSavedBytes {
		return fmt.Errorf("those of one item take %s, and the limit is 1 GiB", phrase.Bytes(files.bytes))
	}
	for _, path := range files.paths {
		if opts.DryRun {
			opts.Notify(fmt.Sprintf("-resume would first copy %q aside, which its task has edited", path))
			continue
		}
		if s.edits.Get(path)&savedBit != 0 { // two roots have led to it
			continue
		}
		if err := s.copies.Copy(path, deliver.Original); err != nil {
			return err
		}
		s.edits.noteSaved(path)
		if s.count++; opts.OnCopied != nil {
			opts.OnCopied(s.count)
		}
	}
	return nil
}
