package workerproc

import (
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
	"github.com/sheaf-run/agent/internal/filelock"
)

// FindOpenFile returns a file at or below a path that any process has open for writing, or "".
func FindOpenFile(root string) (found string) {
	_ = beneath.Walk(root, func(e beneath.Entry, kind fs.FileMode) error { // what cannot be read is reported when it is collected
		if kind.IsRegular() && HasWriter(e) {
			found = e.Path
			return fs.SkipAll
		}
		return nil
	})
	return found
}

// HasWriter reports whether a file is open or mapped for writing.
func HasWriter(e beneath.Entry) bool {
	fd, err := e.Open(unix.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd) // ends the lease
	open, _ := filelock.HasWriter(fd)
	return open
}
