package run

import (
	"context"
	"errors"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/upload"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// remoteCheckpointsDir has the checkpoint of an earlier run, in the working directory of a remote task.
	remoteCheckpointsDir = ".sheaf-checkpoints"
	// partialMarker is in a checkpoint directory while restoreScript fills it. The task may be stopped meanwhile.
	partialMarker = ".sheaf-partial"
	// restoreScript copies the directory $1 to the checkpoint directory, unless an earlier attempt has left a newer state there.
	restoreScript = `d=$SHEAF_CHECKPOINT_DIR; m=$d/` + partialMarker + `
if [ -n "$1" ] && { [ -e "$m" ] || [ -z "$(ls -A "$d")" ]; }; then
  : > "$m" && cp -RPpf "$1"/. "$d" && chmod -R u+w "$d" && rm "$m" || exit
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
			names[partition] = []string{path.Join(remoteCheckpointsDir, strconv.Itoa(partition))}
			files = append(files, upload.File{Path: t.tree.Name(names[partition][0]), From: dir})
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

// fetchCheckpoints keeps the checkpoints of a run that has ended, before its temporary cluster goes. Stopped tasks save theirs first.
func (t *uploads) fetchCheckpoints(ctx context.Context, run sheaf.RunID) {
	t.temporary.stopNodes()
	for partition, restore := range t.temporary.agent.Checkpoints(run) {
		dir := t.checkpointDir(partition)
		next, old := dir+".next", dir+".old"
		err := errors.Join(os.RemoveAll(next), os.RemoveAll(old), os.Mkdir(next, 0o700))
		if err == nil {
			err = restore(ctx, next)
		}
		if _, missing := os.Lstat(filepath.Join(next, partialMarker)); err == nil && missing != nil {
			if err = os.Rename(dir, old); err == nil {
				err = os.Rename(next, dir)
			}
		}
		if err = errors.Join(err, os.RemoveAll(next), os.RemoveAll(old)); err != nil {
			t.UI.Warnf("cannot keep the latest checkpoint of %q: %v", t.label(partition), err)
		}
	}
}
