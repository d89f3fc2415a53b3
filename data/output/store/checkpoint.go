package store

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/data/output"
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

// HasFiles reports whether all files of a record are here, with their sizes. A record outlives the files of a superseded copy.
func (r *Run) HasFiles(rec Record) bool {
	m, err := output.Decode(rec.Manifest)
	if err != nil {
		return false
	}
	k := Key{rec.Partition, rec.Attempt}
	if r.PlacedAt(k) != "" {
		return true
	}
	dir := r.attemptDir("out", k)
	for _, f := range m.Files {
		if f.Object != nil {
			continue
		}
		if info, err := os.Lstat(filepath.Join(dir, f.Output, f.Path)); err != nil || f.Link == "" && info.Size() != f.Size {
			return false
		}
	}
	return true
}
