// Package openfiles finds out whether a process of this machine may be writing to a file. After a rename of another file to its name, it
// would continue with a file that has none.
package openfiles

import (
	"cmp"
	"os"

	"github.com/sheaf-run/agent/sheaf"
)

// Check reports whether a regular file may have a writer. Where the system cannot tell, the index of an open SQLite database does, and
// is returned as the evidence.
func (w *Writers) Check(name string) (mayBeOpen bool, index string) {
	if open, certain := w.has(name); open || certain {
		return open, ""
	}
	index = cmp.Or(sheaf.JournalOf(name), name) + "-shm"
	if _, err := os.Lstat(index); err != nil {
		return false, ""
	}
	return true, index
}
