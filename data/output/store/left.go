package store

import (
	"os"
	"path/filepath"
)

// leftName is an empty file in a run's directory: tasks that succeeded left files in their working directories or inputs.
const leftName = "left"

// NoteLeft records that a task left files that are not kept.
func (r *Run) NoteLeft() error {
	if r.left.Load() {
		return nil
	}
	r.mu.Lock()
	err := r.makeDir()
	r.mu.Unlock()
	if err == nil {
		err = os.WriteFile(filepath.Join(r.dir, leftName), nil, 0o600)
	}
	r.left.Store(err == nil)
	return err
}

// Left reports whether NoteLeft was called.
func (r *Run) Left() bool { return r.left.Load() || exists(filepath.Join(r.dir, leftName)) }
