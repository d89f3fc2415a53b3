package run

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/command/upload"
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

// sendCheckpoints gives the tasks the checkpoints that earlier runs have left on this machine, and returns them as files of the items'
// upload.
func (t *uploads) sendCheckpoints(spec *flagjob.InPlace, w *sheaf.Workspace) (files []upload.File, err error) {
	if t.journal == nil || t.plan == nil || t.once() {
		return nil, nil
	}
	if err := t.openCheckpoints(t.failureFlags.checkpoint); err != nil || t.checkpoints == "" {
		return nil, err
	}
	if t.temporary != nil {
		t.temporary.afterRun = t.fetchCheckpoints
	}
	names := make([][]string, t.plan.Len())
	for partition := range names {
		if err := t.checkpoints.prepare(partition, t.journal.TaskKey(t.plan.Items(partition))); err != nil {
			return nil, err
		}
		dir := t.checkpointDir(partition)
		if entries, err := os.ReadDir(dir); err != nil {
			return nil, err
		} else if len(entries) > 0 {
			archive := t.checkpointArchive(partition)
			if err := archiveCheckpoint(dir, archive); err != nil {
				return nil, fmt.Errorf("pack the checkpoint of %q: %w", t.label(partition), err)
			}
			names[partition] = []string{path.Join(remoteCheckpointsDir, strconv.Itoa(partition))}
			files = append(files, upload.File{Path: t.tree.Name(names[partition][0]), From: archive})
		}
	}
	if len(files) == 0 {
		return nil, nil
	}
	column := t.addPartitionColumns(spec.Split, "checkpoint", "", func(partition int) []string { return names[partition] })
	shell := "sh"
	if len(t.command.Functions()) > 0 { // other shells drop them
		shell = "bash"
	}
	w.Files = append(w.Files, column...)
	spec.Argv = slices.Concat([]string{shell, "-c", sheaf.EscapeTemplate(restoreScript), shell}, column, spec.Argv)
	return files, nil
}

func (t *uploads) checkpointDir(partition int) string {
	return filepath.Join(t.checkpoints.link(strconv.Itoa(partition)), "checkpoint")
}

func (t *uploads) checkpointArchive(partition int) string {
	return t.checkpoints.link(strconv.Itoa(partition) + ".tar")
}

// archiveCheckpoint writes a directory to a tar file. A workspace would not keep its modes, its links or the times of its directories.
func archiveCheckpoint(dir, archive string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(archive, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	w := tar.NewWriter(file)
	err = filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err != nil || name == dir {
			return err
		}
		return archiveEntry(w, dir, name, info)
	})
	return errors.Join(err, w.Close(), file.Close())
}

func archiveEntry(w *tar.Writer, dir, name string, info fs.FileInfo) error {
	h := &tar.Header{Name: "." + name[len(dir):], Mode: int64(info.Mode().Perm()), ModTime: info.ModTime(), Format: tar.FormatPAX}
	switch info.Mode().Type() {
	case fs.ModeDir:
		h.Typeflag = tar.TypeDir
		return w.WriteHeader(h)
	case fs.ModeSymlink:
		target, err := os.Readlink(name)
		if resolved, broken := filepath.EvalSymlinks(name); broken == nil && filepath.IsAbs(target) && sheaf.PathWithin(resolved, dir) {
			target, err = filepath.Rel(filepath.Dir(name), resolved)
		}
		if err != nil {
			return err
		}
		h.Typeflag, h.Linkname = tar.TypeSymlink, target
		return w.WriteHeader(h)
	case 0:
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		h.Typeflag, h.Size = tar.TypeReg, info.Size()
		if err = w.WriteHeader(h); err == nil {
			_, err = io.Copy(w, file)
		}
		return errors.Join(err, file.Close())
	}
	return nil // FIFOs and sockets have no content
}

// fetchCheckpoints keeps the checkpoints of a run that has ended, before its temporary cluster goes. Stopped tasks save theirs first.
func (t *uploads) fetchCheckpoints(ctx context.Context, run sheaf.RunID) {
	t.temporary.stopNodes()
	if summary, _, err := t.client.Summary(ctx, string(run), api.Read{}); err == nil { // it names checkpoints that cannot be saved
		t.lateWarnings = summary.Warnings
	}
	for partition := range t.plan.Len() {
		_ = os.Remove(t.checkpointArchive(partition)) // otherwise the next run removes it
	}
	for partition, restore := range t.temporary.agent.Checkpoints(run) {
		dir := t.checkpointDir(partition)
		next, old := dir+".next", dir+".old"
		err := errors.Join(statedir.RemoveAll(next), statedir.RemoveAll(old), os.Mkdir(next, 0o700))
		if err == nil {
			err = restore(ctx, next)
		}
		if _, missing := os.Lstat(filepath.Join(next, partialMarker)); err == nil && missing != nil {
			if err = os.Rename(dir, old); err == nil {
				err = os.Rename(next, dir)
			}
		}
		if err = errors.Join(err, statedir.RemoveAll(next), statedir.RemoveAll(old)); err != nil {
			t.UI.Warnf("cannot keep the latest checkpoint of %q: %v", t.label(partition), err)
		}
	}
}
