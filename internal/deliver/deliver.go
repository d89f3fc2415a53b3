// Package deliver puts finished files into a directory of the user, and keeps what they must not destroy. See DESIGN.md.
package deliver

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/internal/phrase"
)

// Change replaces, creates or removes a name.
type Change struct {
	Name   string      // relative to the directory, or absolute
	Staged string      // the path in the FS of a finished file, link or tree; "" removes Name
	Seen   fs.FileInfo // Name when the caller judged it; nil if it was absent
	Keep   Reason      // "" if that version may be destroyed
	// Stays is set alone, for a journal that belongs to the staged version of its database already.
	Stays bool
}

// Dir is a directory of the user. Only [Dir.HasJournal] may be called concurrently.
type Dir struct {
	fsys FS
	dir  string

	writers writers
	earlier func() []string // the directories with files that were kept before
	number  int             // of the directory of this command that was used last
	reports map[report]*phrase.Examples

	mu       sync.Mutex
	journals map[string]map[string]bool // by directory, the paths that had journals when it was listed
}

// New returns a directory of a file system. It changes nothing.
func New(fsys FS, dir string) *Dir {
	d := &Dir{fsys: fsys, dir: dir, number: 1, reports: map[report]*phrase.Examples{}, journals: map[string]map[string]bool{}}
	d.earlier = sync.OnceValue(func() []string { return listKept(fsys, dir) })
	return d
}

func (d *Dir) path(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return join(d.dir, name)
}

// ConflictError means that a file is in use: it has [Changed] since the caller judged it, or is [Open].
type ConflictError struct {
	Name   string
	Reason Reason
	// Index is set if the system cannot tell whether a file is open, and this file of its database suggests it.
	Index string
}

func (e *ConflictError) Error() string { return fmt.Sprintf("%q: %s", e.Name, reasons[e.Reason].why) }

// step is a change with what it would destroy. Its Keep has the verdict.
type step struct {
	Change
	path     string
	old      fs.FileInfo    // nil if there is nothing to destroy
	conflict *ConflictError // may be nil
	isDone   bool
	isTree   bool // Staged is a directory; only valid with old
}

func (s *step) isOpen() bool { return s.conflict != nil && s.conflict.Reason == Open }

// Check returns a [ConflictError] if a file differs from Seen, or if it or another file of its database is open for writing.
func (d *Dir) Check(changes ...Change) error {
	for group := range groupChanges(changes) {
		steps, _, err := d.plan(group)
		if err != nil {
			return err
		}
		for _, s := range steps {
			if s.conflict != nil {
				return s.conflict
			}
		}
	}
	return nil
}

// Apply makes changes in their order, except that journals go with their database. Their directories must exist. It keeps the files that
// Check would reject, whatever Keep says. After an error or a kill nothing is lost, and the same call finishes the work.
func (d *Dir) Apply(changes ...Change) error {
	for group := range groupChanges(changes) {
		steps, isDatabase, err := d.plan(group)
		switch {
		case err != nil:
		case isDatabase:
			err = d.replaceDatabase(steps[0], steps[1:])
		default:
			for i := 0; i < len(steps) && err == nil; i++ {
				err = d.replace(steps[i])
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// judge compares a change with what is at its name now.
func (d *Dir) judge(c Change) (s *step, err error) {
	s = &step{Change: c, path: d.path(c.Name)}
	if c.Stays {
		return s, nil
	}
	if s.old, err = lstat(d.fsys, s.path); s.old == nil {
		return s, err
	}
	isSeen := isSameVersion(c.Seen, s.old)
	if c.Staged != "" {
		staged, err := d.fsys.Lstat(c.Staged)
		switch {
		case errors.Is(err, fs.ErrNotExist) && !isSeen, err == nil && os.SameFile(staged, s.old): // by an interrupted call, or by ln
			s.old, s.isDone = nil, true
			return s, nil
		case err != nil:
			return nil, err
		}
		s.isTree = staged.IsDir()
	}
	if s.conflict = d.findWriter(c.Name, s.old); s.conflict == nil && (!isSeen || s.old.IsDir()) {
		s.conflict = &ConflictError{Name: c.Name, Reason: Changed}
	}
	if s.conflict != nil {
		s.Keep = cmp.Or(s.Keep, s.conflict.Reason)
	}
	return s, nil
}

// isSameVersion reports whether a file is as it was. seen may be nil.
func isSameVersion(seen, now fs.FileInfo) bool {
	if seen == nil {
		return false
	}
	a, b := inode.Of(seen), inode.Of(now)
	isLinked := a.Links > 1 || b.Links > 1 // each of its names that comes or goes sets the change time
	return a.Device == b.Device && a.Number == b.Number && seen.Mode().Type() == now.Mode().Type() &&
		seen.Size() == now.Size() && seen.ModTime().Equal(now.ModTime()) && (a.Changed == b.Changed || isLinked)
}

// replace makes the change of a file that is not part of a database.
func (d *Dir) replace(s *step) (err error) {
	switch {
	case s.old == nil:
	case s.Keep != "" && (s.isOpen() || !d.hasCopy(s.Name)): // a copy would not get the next write
		_, err = d.keep(s.Keep, false, s)
	case s.Staged == "", s.isTree:
		err = remove(d.fsys, s.path)
	}
	if err != nil {
		return err
	}
	return d.place(s)
}

// place gives a staged file its name.
func (d *Dir) place(s *step) error {
	switch {
	case s.Staged == "":
		return nil
	case s.isDone:
		return remove(d.fsys, s.Staged)
	}
	return moveStaged(d.fsys, s.Staged, s.path)
}

// lstat returns nil, and no error, for a file that does not exist.
func lstat(fsys FS, path string) (fs.FileInfo, error) {
	info, err := fsys.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ENAMETOOLONG) {
		return nil, nil
	}
	return info, err
}

func remove(fsys FS, path string) error {
	if err := fsys.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
