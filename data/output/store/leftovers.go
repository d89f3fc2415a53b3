package store

import (
	"os"
	"path/filepath"
)

// leftoversName is an empty file in a run's directory: tasks that succeeded left files in their working directories or inputs.
const leftoversName = "left"

// MarkLeftovers records that a task left files that are not kept.
func (r *Run) MarkLeftovers() error {
	if r.leftovers.Load() {
		return nil
	}
	r.mu.Lock()
	err := r.makeDir()
	r.mu.Unlock()
	if err == nil {
		err = os.WriteFile(filepath.Join(r.dir, leftoversName), nil, 0o600)
	}
	r.leftovers.Store(err == nil)
	return err
}

// HasLeftovers reports whether MarkLeftovers was called.
func (r *Run) HasLeftovers() bool {
	return r.leftovers.Load() || exists(filepath.Join(r.dir, leftoversName))
}
