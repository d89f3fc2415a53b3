package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// CheckpointDir is the directory of the task's checkpoint, if the space has one. Every user may write there, since the task may run as
// any; its parent is private.
func (s *Space) CheckpointDir() string { return filepath.Join(s.dir, "checkpoint", "data") }

// MountCheckpoint adds CheckpointDir to the mounts. Such a space is not reused.
func (s *Space) MountCheckpoint() {
	s.skeleton = nil
	s.Mounts = append(s.Mounts, &driverpb.Mount{Source: s.CheckpointDir(), Target: sheaf.CheckpointMount})
}

// ResetCheckpoint creates CheckpointDir, or empties it.
func (s *Space) ResetCheckpoint() error {
	dir := s.CheckpointDir()
	if err := errors.Join(rmtree.Tree(dir), os.MkdirAll(dir, 0o700), os.Chmod(dir, 0o777)); err != nil {
		return fmt.Errorf("create the directory of its checkpoint: %w", err)
	}
	return nil
}
