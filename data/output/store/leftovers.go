package store

import (
	"os"
	"path/filepath"
)

// leftoversName is an empty file in a run's directory: tasks that succeeded have written to their inputs.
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

// NoteFiles records whether a task has left files in its working directory, and in its outputs. It lasts only for this process.
func (r *Run) NoteFiles(inWorkingDir, inOutputs bool) {
	r.hasScratch.CompareAndSwap(false, inWorkingDir)
	r.hasOutputs.CompareAndSwap(false, inOutputs)
}

// HasLeftovers reports whether MarkLeftovers was called, or tasks have written only to their working directories. Beside outputs, such
// files are scratch.
func (r *Run) HasLeftovers() bool {
	return r.leftovers.Load() || r.hasScratch.Load() && !r.hasOutputs.Load() || exists(filepath.Join(r.dir, leftoversName))
}
