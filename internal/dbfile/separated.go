package dbfile

import (
	"io"
	"io/fs"
	"os"

	"github.com/sheaf-run/agent/sheaf"
)

// Opener opens a file by its path.
type Opener func(path string) (io.ReadCloser, error)

// OpenLocal is the Opener of this machine's regular files.
func OpenLocal(path string) (io.ReadCloser, error) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil, fs.ErrNotExist
	}
	return os.Open(path)
}

// IsNeeded reports whether a path is known to be a journal with data, beside its database. That is incomplete without it.
func IsNeeded(open Opener, journal string) bool {
	test := func(path string, test func(io.Reader) (bool, error)) bool {
		f, err := open(path)
		if err != nil { // a journal goes when its database is closed
			return false
		}
		defer f.Close()
		passes, err := test(f)
		return passes && err == nil
	}
	database := sheaf.JournalOf(journal)
	return database != "" && test(journal, func(r io.Reader) (bool, error) { return HasData(journal, r) }) && test(database, IsDatabase)
}

// SeparatedError returns the error for a needed journal that no task would get. remedy says how tasks could get it.
func SeparatedError(journal, remedy string) error {
	database := sheaf.JournalOf(journal)
	return sheaf.Invalid.Errorf("tasks would get the database %q without its journal %q, which has data", database, journal).
		WithHint("close the database, or open and close it once if its writer was killed; or " + remedy)
}
