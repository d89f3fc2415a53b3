package journal

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
)

// reopen opens the journal for appending, as a kill would have left it.
func (h *History) reopen(dir string) (*os.File, error) {
	path, size := filepath.Join(dir, FileName), h.size
	if h.Ended {
		size -= int64(len(appendEntry(nil, new(endTime(h.LastRun().End)))))
	}
	if err := os.Truncate(path, size); err != nil {
		return nil, err
	}
	h.size, h.Ended = size, false
	return os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
}

// Extend makes the last run last until end, and reads the journal in a directory again.
func (h *History) Extend(dir string, end time.Time) error {
	if known := time.Unix(0, h.LastRun().End).Add(-KillSlack); known.After(end) {
		end = known
	}
	h.Close()
	_ = h.Load(dir) // reopen removes a corrupt end
	if h.Exists() {
		f, err := h.reopen(dir)
		if err != nil {
			return err
		}
		if info, err := f.Stat(); err == nil { // Load converts it back
			end = end.Add(-time.Duration(netfs.FromFile(info, 0)))
		}
		if err := errors.Join(f.Close(), os.Chtimes(f.Name(), end, end)); err != nil {
			return err
		}
	}
	h.Close()
	return h.Load(dir)
}

// Resume appends to the journal of a history again, as if its last run were still going on.
func (a *Appender) Resume(h *History, dir string) (err error) {
	a.file, err = h.reopen(dir)
	return err
}

// Abandon closes the file without an end, as a kill would.
func (a *Appender) Abandon() {
	if a.file != nil {
		_ = a.file.Close() // what is missing runs again
	}
}
