// Package checkpoint keeps the checkpoints of `agent run` between commands. There are three modes:
//
//   - On this machine, tasks write directly to the [Store], so that their checkpoints survive kill -9.
//   - On temporary nodes that share the caller's files, they do so too, under a lock.
//   - On copies, checkpoints travel as archives with the items, and are fetched before the cluster goes.
package checkpoint

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/resume/uptodate"
)

// Store holds the checkpoints of a run, beside its journal. Partition numbers change between runs, so checkpoints are stored by task key.
// A task may save that path.
//
//	KEY/checkpoint       of the task with that uptodate.TaskKey
//	KEY/checkpoint.lock  see lockScript
//	run/PARTITION        a link to KEY, for this run
//	run/PARTITION.kept   exists if an attempt of this run has found a checkpoint
//
// If the run keeps no checkpoints on this machine, Dir is "", and Prepare and Remove do nothing.
type Store struct {
	ui   *output.UI
	work *workload.Work
	dir  string

	keys     []string              // by partition
	restored map[int]bool          // partitions that start with the checkpoint of an earlier command
	files    *uptodate.Checkpoints // nil without -checkpoint or a journal
}

// Open removes the checkpoints that a run must not use, and finds those that it continues. It precedes the start of any task.
func Open(ui *output.UI, w *workload.Work, state resume.State) (*Store, error) {
	s, req := &Store{ui: ui, work: w}, w.Request
	if !state.CanResume() {
		if req.Failure.Checkpoint && req.On.Local && !req.MayRetry() {
			ignored.NoSecondAttempt.WarnOf(ui, "-checkpoint")
		}
		return s, nil
	}
	dir := state.Path("checkpoints")
	if req.Failure.Checkpoint {
		s.keys = taskKeys(w, state.Progress)
		if err := s.removeChanged(dir, state.Progress); err != nil {
			return nil, err
		}
	}
	if w.IsEmpty() {
		return s, nil
	}
	if err := s.removeStale(dir, state.Progress); err != nil {
		return nil, err
	}
	// Tasks in place on a standing cluster may run as another user, and outlive the command.
	if !req.Failure.Checkpoint || (req.On.Standing && req.Remote.SharedFS) {
		return s, nil
	}
	if err := os.MkdirAll(filepath.Join(dir, "run"), 0o700); err != nil {
		return nil, fmt.Errorf("create the directory of checkpoints: %w", err)
	}
	s.dir = dir
	return s, nil
}

// taskKeys returns the key of each partition.
func taskKeys(w *workload.Work, progress *uptodate.Progress) (keys []string) {
	for partition := range w.Plan.Len() {
		keys = append(keys, progress.TaskKey(w.Plan.Items(partition)))
	}
	return keys
}

// removeChanged removes the checkpoints of tasks whose files have changed, and marks the partitions of the others as restored.
func (s *Store) removeChanged(dir string, progress *uptodate.Progress) (err error) {
	if s.files, err = progress.Checkpoints(); err != nil {
		return fmt.Errorf("compare the files of checkpoints: %w", err)
	}
	s.restored = map[int]bool{}
	for partition, key := range s.keys {
		kept, err := s.files.Revise(s.work.Plan.Items(partition), key, filepath.Join(dir, key, "checkpoint"))
		if err != nil {
			return fmt.Errorf("remove a stale checkpoint: %w", err)
		}
		if kept {
			s.restored[partition] = true
		}
	}
	return s.files.Save()
}

// removeStale removes the links of the earlier run, and all its checkpoints if this one starts over.
func (s *Store) removeStale(dir string, progress *uptodate.Progress) error {
	stale := filepath.Join(dir, "run")
	if progress.StartsOver() {
		stale = dir
		saved, _ := fs.Glob(os.DirFS(dir), "*/checkpoint/*") // the pattern is valid
		if len(saved) > 0 && s.work.Request.Resume.SkipsItems() {
			s.ui.Notef("discarded the checkpoints of the earlier run: its tasks start from nothing")
		}
	}
	if err := rmtree.Tree(stale); err != nil {
		return fmt.Errorf("remove the checkpoints of the earlier run: %w", err)
	}
	return nil
}

// Dir returns the directory of the store, or "".
func (s *Store) Dir() string { return s.dir }

func (s *Store) link(partition int) string {
	return filepath.Join(s.dir, "run", strconv.Itoa(partition))
}

func (s *Store) checkpointDir(partition int) string {
	return filepath.Join(s.link(partition), "checkpoint")
}

func (s *Store) hasCheckpoint(partition int) bool {
	entries, _ := os.ReadDir(s.checkpointDir(partition)) // it is created before the first attempt
	return len(entries) > 0
}

// Prepare creates the checkpoint directory of a partition, unless it exists. It may be called concurrently.
func (s *Store) Prepare(partition int) error {
	if s.dir == "" {
		return nil
	}
	if err := s.createDir(partition); err != nil {
		return fmt.Errorf("create its checkpoint directory: %w", err)
	}
	if !s.hasCheckpoint(partition) {
		return nil
	}
	return os.WriteFile(s.link(partition)+".kept", nil, 0o600)
}

func (s *Store) createDir(partition int) error {
	key := s.keys[partition]
	if err := os.MkdirAll(filepath.Join(s.dir, key, "checkpoint"), 0o700); err != nil {
		return err
	}
	err := os.Symlink(filepath.Join("..", key), s.link(partition))
	if errors.Is(err, fs.ErrExist) { // an earlier attempt has created it
		return nil
	}
	return err
}

// DetectsContinuation reports whether this process or a script checks for a checkpoint before each attempt. MayHaveContinued is exact
// only then.
func (s *Store) DetectsContinuation() bool {
	return (s.dir != "" && s.work.Request.On.Local) || s.IsLocked()
}

// MayHaveContinued reports whether the last attempt of a partition may have started from a checkpoint. anySaved reports whether any attempt
// of the run has saved one; pass nil if that is unknown.
func (s *Store) MayHaveContinued(e api.Ended, anySaved func() bool) bool {
	switch {
	case !s.work.Request.Failure.Checkpoint:
		return false
	case s.DetectsContinuation():
		_, err := os.Stat(s.link(e.Partition) + ".kept")
		return err == nil
	case s.dir != "" && s.restored[e.Partition]:
		return true
	}
	return e.Attempt > 1 && (anySaved == nil || anySaved()) // earlier attempts may have been lost, or only queued
}

// NoteFailure records the files that the checkpoint of a failed partition depends on.
func (s *Store) NoteFailure(partition int) {
	if s.files == nil {
		return
	}
	if err := s.files.Failed(s.work.Plan.Items(partition)); err != nil {
		s.ui.Warnf("cannot record the files of a checkpoint: %v", err)
	}
}

// Remove removes the checkpoint of a partition that has succeeded. What remains after an error goes with the journal.
func (s *Store) Remove(partition int) {
	if s.dir == "" {
		return
	}
	_ = rmtree.Tree(filepath.Join(s.dir, s.keys[partition]))
	_ = os.Remove(s.link(partition))
}

// HasAny reports whether -resume would find a checkpoint.
func (s *Store) HasAny() bool {
	if s.dir == "" {
		return false
	}
	for partition := range s.keys {
		if s.hasCheckpoint(partition) {
			return true
		}
	}
	return false
}
