package cluster

import (
	"errors"
	"os"
	"slices"
)

// Undo removes the files that a rejected command has created.
type Undo []string

// NewUndo records which of some paths do not exist. A directory must come before its files.
func NewUndo(paths ...string) Undo {
	return slices.DeleteFunc(paths, func(path string) bool {
		_, err := os.Lstat(path)
		return !errors.Is(err, os.ErrNotExist)
	})
}

// Run removes those paths, except for directories with other files.
func (u Undo) Run() {
	for _, path := range slices.Backward(u) {
		_ = os.Remove(path) // most were never created
	}
}
