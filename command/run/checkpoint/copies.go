package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// remoteCheckpointsDir has the checkpoint of an earlier run, in the working directory of a remote task.
	remoteCheckpointsDir = ".sheaf-checkpoints"
	// partialMarker is in a checkpoint directory while restoreScript fills it. The task may be stopped meanwhile.
	partialMarker = ".sheaf-partial"
	// restoreScript extracts the archive $1 into the checkpoint directory, unless an earlier attempt has left a newer state there.
	restoreScript = `d=$SHEAF_CHECKPOINT_DIR; m=$d/` + partialMarker + `
if [ -n "$1" ] && { [ -e "$m" ] || [ -z "$(ls -A "$d")" ]; }; then
  : > "$m" && tar -xopf "$1" -C "$d" && rm "$m" || exit
fi; shift; exec "$@"`
)

// Archive is a checkpoint that travels with the items.
type Archive struct {
	Path string // in the working directory of its task
	From string // on this machine
}

// Send packs the checkpoints that earlier runs have left, and makes each task of a job unpack its own before it starts.
func (s *Store) Send(spec *flagjob.InPlace, workspace *sheaf.Workspace) (archives []Archive, err error) {
	if s.dir == "" {
		return nil, nil
	}
	if err := s.PrepareAll(); err != nil {
		return nil, err
	}
	paths := make([][]string, len(s.keys))
	for partition := range paths {
		if !s.hasCheckpoint(partition) {
			continue
		}
		a := Archive{Path: path.Join(remoteCheckpointsDir, strconv.Itoa(partition)), From: s.archivePath(partition)}
		if err := archiveCheckpoint(s.checkpointDir(partition), a.From); err != nil {
			return nil, fmt.Errorf("pack the checkpoint of %q: %w", s.work.Label(partition), err)
		}
		paths[partition] = []string{a.Path}
		archives = append(archives, a)
	}
	if len(archives) == 0 {
		return nil, nil
	}
	column := s.work.AddPartitionColumns(spec.Split, "checkpoint", "", func(partition int) []string { return paths[partition] })
	program := "sh"
	if len(s.work.Command.Functions()) > 0 { // other shells drop them
		program = "bash"
	}
	workspace.Files = append(workspace.Files, column...)
	spec.Argv = slices.Concat([]string{program, "-c", sheaf.EscapeTemplate(restoreScript), program}, column, spec.Argv)
	return archives, nil
}

func (s *Store) archivePath(partition int) string { return s.link(partition) + ".tar" }

// RestoreFunc writes the latest checkpoint of a partition to an empty directory.
type RestoreFunc = func(ctx context.Context, dir string) error

// Fetch replaces the checkpoints in the store by those that the tasks have saved.
func (s *Store) Fetch(ctx context.Context, saved iter.Seq2[int, RestoreFunc]) {
	for partition := range s.keys {
		_ = os.Remove(s.archivePath(partition)) // otherwise the next run removes it
	}
	for partition, restore := range saved {
		if err := replace(ctx, s.checkpointDir(partition), restore); err != nil {
			s.ui.Warnf("cannot keep the latest checkpoint of %q: %v", s.work.Label(partition), err)
		}
	}
}

// replace restores a checkpoint beside dir and renames it, so that an error leaves the old one.
func replace(ctx context.Context, dir string, restore RestoreFunc) (err error) {
	next, old := dir+".next", dir+".old"
	removeBoth := func() error { return errors.Join(rmtree.Tree(next), rmtree.Tree(old)) }
	defer func() { err = errors.Join(err, removeBoth()) }()
	if err := errors.Join(removeBoth(), os.Mkdir(next, 0o700)); err != nil {
		return err
	}
	if err := restore(ctx, next); err != nil {
		return err
	}
	if _, err := os.Lstat(filepath.Join(next, partialMarker)); err == nil { // the task was stopped while it unpacked the old one
		return nil
	}
	if err := os.Rename(dir, old); err != nil {
		return err
	}
	return os.Rename(next, dir)
}
