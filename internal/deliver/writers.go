package deliver

import (
	"cmp"
	"io/fs"

	"github.com/sheaf-run/agent/internal/dbfile"
	"github.com/sheaf-run/agent/sheaf"
)

// A process that has a file open for writing would go on with a file without a name, once another has been renamed to that.

// CheckClosed returns a [ConflictError] if a process of this machine may be writing to a file. It does not follow a link.
func (d *Dir) CheckClosed(name string) error {
	if info, err := d.fsys.Lstat(d.path(name)); err == nil {
		if conflict := d.findWriter(name, info); conflict != nil {
			return conflict
		}
	}
	return nil
}

// findWriter returns nil unless a regular file may have a writer. Where the system cannot tell, the index of a SQLite database does.
func (d *Dir) findWriter(name string, info fs.FileInfo) *ConflictError {
	if !info.Mode().IsRegular() {
		return nil
	}
	switch isOpen, isCertain := d.writers.has(d.fsys, d.path(name), info); {
	case isOpen:
		return &ConflictError{Name: name, Reason: Open}
	case isCertain, sheaf.JournalOf(name) == "" && !d.HasJournal(name, info):
		return nil
	}
	index := d.path(cmp.Or(sheaf.JournalOf(name), name) + dbfile.IndexSuffix)
	if _, err := d.fsys.Lstat(index); err != nil {
		return nil
	}
	return &ConflictError{Name: name, Reason: Open, Index: d.label(index)}
}

func (d *Dir) mayHaveWriter(path string, info fs.FileInfo) bool {
	isOpen, _ := d.writers.has(d.fsys, path, info)
	return isOpen
}
