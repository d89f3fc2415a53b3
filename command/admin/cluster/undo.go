package cluster

import (
	"errors"
	"os"
	"slices"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/sheaf"
)

// Undo removes the files that a rejected command has created. It locks the data directory, so that those are no other command's.
type Undo struct {
	lock    *os.File
	missing []string
}

// NewUndo creates and locks a data directory, and records which of some paths do not exist. A directory must come before its files.
func NewUndo(dataDir string, paths []string) (*Undo, error) {
	missing := slices.DeleteFunc([]string{dataDir}, mayExist)
	if err := durable.MkdirAll(dataDir, 0o711); err != nil {
		return nil, err
	}
	lock, err := os.Open(dataDir)
	if err != nil {
		return nil, err
	}
	if !filelock.Try(lock, filelock.Exclusive) || !filelock.IsLinked(lock) {
		_ = lock.Close() // only read
		return nil, sheaf.Conflict.Errorf("another init or join is writing to %s", dataDir).WithHint("interrupt it, or wait for its end")
	}
	return &Undo{lock, append(missing, slices.DeleteFunc(paths, mayExist)...)}, nil
}

func mayExist(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, os.ErrNotExist)
}

// Run removes those paths, except for directories with other files.
func (u *Undo) Run() {
	for _, path := range slices.Backward(u.missing) {
		_ = os.Remove(path) // most were never created
	}
}

// Close releases the lock.
func (u *Undo) Close() error { return u.lock.Close() }
