package run

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// checkpointGrace is how long a task with -checkpoint may take to save its state after SIGTERM. It is the default of Kubernetes and Slurm.
const checkpointGrace = 30 * time.Second

// lockScript holds a lock beside the checkpoint directory for as long as any process of an attempt lives. An attempt on a node that was
// declared lost may still be writing: its client kills it after 45 s, and NFS drops the locks of a dead node after 90 s.
const lockScript = `l=$SHEAF_CHECKPOINT_DIR.lock; exec 7>>"$l"; flock -n 7; case $? in 0) ;;
1) echo "waiting for an earlier attempt that still uses the checkpoint" >&2
  flock -w 300 7 || { echo "the checkpoint is still in use; if no attempt runs, remove $l" >&2; exit 75; } ;;
*) echo "cannot lock the checkpoint: an earlier attempt may still write to it" >&2 ;;
esac; `

// localCheckpoints is the directory in which the checkpoints of a local run stay, beside its journal. Tasks write to them directly, so that
// they survive kill -9. The number of a partition differs between runs, so tasks get the path with the key, which they may save:
//
//	KEY/checkpoint       of the task with that journal.TaskKey
//	KEY/checkpoint.lock  see lockScript
//	run/PARTITION        a link to KEY, for this run
//	run/PARTITION.kept   exists if an attempt of this run has found a checkpoint
type localCheckpoints string

// useLocalCheckpoints makes the checkpoints of a local job outlive its run, if that can be resumed.
func (r *Runner) useLocalCheckpoints(job *sheaf.Job, shell *localagent.Shell) error {
	if r.journal == nil || r.plan == nil {
		if job.Task.Checkpoint && job.Retry.Attempts == 1 && job.Retry.MaxMemory == 0 {
			r.UI.Warnf("-checkpoint has no effect: this run cannot be resumed\nname items before --, or add -retries")
		}
		return nil
	}
	if err := r.openCheckpoints(job.Task.Checkpoint); err != nil || !job.Task.Checkpoint {
		return err
	}
	dir := r.checkpoints
	job.Task.Checkpoint = false
	if job.Task.Env == nil {
		job.Task.Env = map[string]string{}
	}
	keys := make([]string, r.plan.Len())
	for partition := range keys {
		keys[partition] = r.journal.TaskKey(r.plan.Items(partition))
	}
	key := r.addPartitionColumns(job.Split, "checkpoint", "/", func(partition int) []string { return keys[partition : partition+1] })
	job.Task.Env[sheaf.CheckpointVariable] = sheaf.EscapeTemplate(string(dir)) + strings.Join(key, "") + "/checkpoint"
	next := shell.BeforeAttempt
	shell.BeforeAttempt = func(partition int) error {
		if err := dir.prepare(partition, keys[partition]); err != nil || next == nil {
			return err
		}
		return next(partition)
	}
	return nil
}

// openCheckpoints removes the checkpoints that this run must not use. If enabled, it sets r.checkpoints. The run must have a journal.
func (r *Runner) openCheckpoints(enabled bool) error {
	dir := localCheckpoints(filepath.Join(r.state.Path, "checkpoints"))
	stale := dir.link("")
	if r.journal.StartsOver() {
		stale = string(dir)
		if saved, _ := fs.Glob(os.DirFS(stale), "*/checkpoint/*"); len(saved) > 0 && r.resumeFlags.mode() != journal.All {
			r.UI.Notef("discarded the checkpoints of the earlier run: its tasks start from nothing")
		}
	}
	if err := statedir.RemoveAll(stale); err != nil {
		return fmt.Errorf("remove the checkpoints of the earlier run: %w", err)
	}
	if !enabled {
		return nil
	}
	if err := os.MkdirAll(dir.link(""), 0o700); err != nil {
		return fmt.Errorf("create the directory of checkpoints: %w", err)
	}
	r.checkpoints = dir
	return nil
}

func (d localCheckpoints) link(partition string) string {
	return filepath.Join(string(d), "run", partition)
}

// prepare creates the checkpoint directory of a partition, unless it exists.
func (d localCheckpoints) prepare(partition int, key string) error {
	link := d.link(strconv.Itoa(partition))
	err := os.Symlink(filepath.Join("..", key), link)
	if err == nil {
		err = os.Mkdir(filepath.Join(string(d), key), 0o700)
	}
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = os.MkdirAll(filepath.Join(link, "checkpoint"), 0o700)
	}
	if entries, _ := os.ReadDir(filepath.Join(link, "checkpoint")); err == nil && len(entries) > 0 {
		err = os.WriteFile(link+".kept", nil, 0o600)
	}
	if err != nil {
		return fmt.Errorf("create its checkpoint directory: %w", err)
	}
	return nil
}

func (d localCheckpoints) continued(partition int) bool {
	_, err := os.Stat(d.link(strconv.Itoa(partition) + ".kept"))
	return err == nil
}

// remove removes the checkpoint of a partition that has succeeded. d may be empty. What remains after an error goes with the journal.
func (d localCheckpoints) remove(partition int) {
	if d == "" {
		return
	}
	link := d.link(strconv.Itoa(partition))
	if target, err := os.Readlink(link); err == nil {
		_ = statedir.RemoveAll(filepath.Join(string(d), filepath.Base(target)))
		_ = os.Remove(link)
	}
}
