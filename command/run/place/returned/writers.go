package returned

import (
	"fmt"
	"os"
)

// A returned file is renamed into place. A process that has the old one open would go on writing to a file without a name.

// CheckClosed returns an error if a process of this machine may be writing to the file with a name.
func (r *Receiver) CheckClosed(name string) error {
	if reason := r.whyOpen(r.tree.PathOf(name)); reason != "" {
		return &KeptError{name, reason}
	}
	return nil
}

// whyOpen returns the reason of a KeptError if the file at p may have a writer, or "". It does not follow a link.
func (r *Receiver) whyOpen(p string) string {
	t := r.tree
	info, err := os.Lstat(t.Local(p))
	if err != nil || !info.Mode().IsRegular() {
		return ""
	}
	switch open, index := r.writers.Check(t.Local(p)); {
	case index != "":
		return fmt.Sprintf("%q shows that the database may be open; close it, or remove that file if no process has it open", index)
	case open, t.IsStream(info):
		return openReason
	}
	return ""
}
