package store

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/sheaf"
)

// ErrBroken is returned by every write after a failed sync. From then on it is unknown which earlier writes are on
// disk, and only a new process that reads the files again can find out. The client exits on this error.
var ErrBroken = errors.New("a sync of the store failed")

// Corruption is a corrupted position in one of the store's files.
type Corruption struct {
	File   string
	Offset int64
	Reason string
}

// Error returns the kind of corruption and its position.
func (d *Corruption) Error() string {
	return fmt.Sprintf("%s is corrupt at byte %d: %s", d.File, d.Offset, d.Reason)
}

// Corruptions returns the corruption found since the store was opened, at most the first 100 positions.
func (s *Store) Corruptions() []Corruption {
	s.corruptionsMu.Lock()
	defer s.corruptionsMu.Unlock()
	return slices.Clone(s.corruptions)
}

// MissingReason returns why a record is permanently unavailable: it is missing or corrupt. It returns "" for any other error.
func MissingReason(err error) string {
	var d *Corruption
	switch {
	case errors.As(err, &d):
		return "its record is damaged: " + d.Reason
	case sheaf.ClassOf(err) == sheaf.NotFound && err != nil:
		return "its record is gone"
	}
	return ""
}

// recordCorruption logs corruption and remembers it.
func (s *Store) recordCorruption(d *Corruption) {
	s.log.Error("corrupt file in the store", "file", d.File, "offset", d.Offset, "what", d.Reason)
	s.corruptionsMu.Lock()
	defer s.corruptionsMu.Unlock()
	if len(s.corruptions) < maxCorruptions && !slices.Contains(s.corruptions, *d) {
		s.corruptions = append(s.corruptions, *d)
	}
}

// syncError marks an error after which the state of all written data is unknown.
type syncError struct{ error }

func (e syncError) Unwrap() error { return e.error }

// wrapIOError adds the failed step to an error. If the cause is a full disk or too many open files, which may be temporary, the
// class is Unavailable.
func wrapIOError(step, dir string, err error) error {
	var syncErr syncError
	switch {
	case errors.As(err, &syncErr):
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return sheaf.Unavailable.New(step + ": no space left in " + dir).WithCause(err).WithHint("free space on the file system of " + dir)
	case errors.Is(err, unix.EMFILE), errors.Is(err, unix.ENFILE), errors.Is(err, unix.ENOMEM):
		return sheaf.Unavailable.New(step).WithCause(err)
	}
	return fmt.Errorf("%s: %w", step, err)
}
