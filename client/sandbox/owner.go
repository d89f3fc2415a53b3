package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/sheaf-run/agent/data/beneath"
)

// Chown gives trees to the user of a task, unless that is 0. No task may be using them. A missing tree is not an error.
func Chown(user uint32, trees ...string) error {
	if user == 0 {
		return nil
	}
	for _, tree := range trees {
		err := beneath.Walk(tree, func(e beneath.Entry, _ fs.FileMode) error { return e.Chown(user) })
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("give a directory to user %d: %w", user, err)
		}
	}
	return nil
}

// chown gives a user the directories that a task writes to, and the inputs of a reduce, which have the modes that tasks gave them.
func (s *Space) chown(user uint32) error {
	if user == 0 {
		return nil
	}
	trees := []string{s.Scratch, filepath.Join(s.dir, gatheredDir)}
	for _, o := range s.Outputs {
		trees = append(trees, o.Host)
	}
	return Chown(user, trees...)
}

// Chown gives a user the directories that a worker writes to, after Create.
func (w *WorkerSpace) Chown(s *Space, user uint32) error {
	trees := []string{w.Scratch}
	for _, m := range s.boundMoves() {
		if m.writable {
			trees = append(trees, m.fixed)
		}
	}
	return Chown(user, trees...)
}
