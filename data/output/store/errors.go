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

// Damage is a corrupted position in one of the store's files.
type Damage struct {
	File   string
	Offset int64
	What   string
}

// Error returns the kind of damage and its position.
func (d *Damage) Error() string {
	return fmt.Sprintf("%s is damaged at byte %d: %s", d.File, d.Offset, d.What)
}

// Damaged returns the damage found since the store was opened, at most the first 100 positions.
func (s *Store) Damaged() []Damage {
	s.damaging.Lock()
	defer s.damaging.Unlock()
	return slices.Clone(s.damage)
}

// Lacks returns why a record is permanently unavailable: it is missing or damaged. It returns "" for any other error.
func Lacks(err error) string {
	var d *Damage
	switch {
	case errors.As(err, &d):
		return "its record is damaged: " + d.What
	case sheaf.ClassOf(err) == sheaf.NotFound && err != nil:
		return "its record is gone"
	}
	return ""
}

// found records damage.
func (s *Store) found(d *Damage) {
	s.log.Error("a file of the store is damaged", "file", d.File, "offset", d.Offset, "what", d.What)
	s.damaging.Lock()
	defer s.damaging.Unlock()
	if len(s.damage) < maxDamage && !slices.Contains(s.damage, *d) {
		s.damage = append(s.damage, *d)
	}
}

// syncFailed marks an error after which the state of all written data is unknown.
type syncFailed struct{ error }

func (e syncFailed) Unwrap() error { return e.error }

// noRoom adds the failed step to an error. If the cause is a full disk or a lack of descriptors, which may be
// temporary, the class is Unavailable.
func noRoom(step, dir string, err error) error {
	var lost syncFailed
	switch {
	case errors.As(err, &lost):
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return sheaf.Unavailable.New(step + ": no room in " + dir).WithCause(err).WithHint("free space on the file system of " + dir)
	case errors.Is(err, unix.EMFILE), errors.Is(err, unix.ENFILE), errors.Is(err, unix.ENOMEM):
		return sheaf.Unavailable.New(step).WithCause(err)
	}
	return fmt.Errorf("%s: %w", step, err)
}
