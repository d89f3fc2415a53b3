package store

import (
	"fmt"
	"os"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/sheaf"
)

// CheckpointOutput is the only output of a failed or stopped attempt that has saved a checkpoint.
const CheckpointOutput = "sheaf-checkpoint"

// KeepCheckpoint moves a directory of the store's file system into the store, as the attempt's checkpoint. It replaces the attempt's
// outputs, except those that KeepFailed has kept.
func (r *Run) KeepCheckpoint(k Key, dir string) error {
	dirs, err := r.OutputDirs(k, []string{CheckpointOutput})
	if err != nil {
		return err
	}
	if err = os.Remove(dirs[0].Host); err == nil {
		err = os.Rename(dir, dirs[0].Host)
	}
	if err != nil {
		return wrapIOError("keep the checkpoint of "+string(sheaf.NewExecutionID(r.id, k.Partition, k.Attempt)), r.dir, err)
	}
	return nil
}

// DeleteFiles is like DeleteOutput, but leaves what KeepFailed has kept.
func (r *Run) DeleteFiles(k Key) error {
	if err := rmtree.Tree(r.attemptDir("out", k)); err != nil {
		return fmt.Errorf("delete output of %s: %w", sheaf.NewExecutionID(r.id, k.Partition, k.Attempt), err)
	}
	return nil
}
