package checkpoint

import (
	"github.com/sheaf-run/agent/sheaf"
)

// lockScript holds a lock beside the checkpoint directory for as long as any process of an attempt lives. An attempt on a node that was
// declared lost may still be writing: its client kills it after 45 s, and NFS drops the locks of a dead node after 90 s.
const lockScript = `l=$SHEAF_CHECKPOINT_DIR.lock; exec 7>>"$l"; flock -n 7; case $? in 0) ;;
1) echo "waiting for an earlier attempt that still uses the checkpoint" >&2
  flock -w 300 7 || { echo "the checkpoint is still in use; if no attempt runs, remove $l" >&2; exit 75; } ;;
*) echo "cannot lock the checkpoint: an earlier attempt may still write to it" >&2 ;;
esac; `

// reachScript fails an attempt that could not save its state.
const reachScript = `[ -w "$SHEAF_CHECKPOINT_DIR" ] || { echo "this host cannot write to $SHEAF_CHECKPOINT_DIR:` +
	` set XDG_STATE_HOME to a directory that the hosts share" >&2; exit 73; }; `

// markScript creates the file run/PARTITION.kept if there is a checkpoint. The name of that file follows it.
const markScript = `[ -z "$(ls -A "$SHEAF_CHECKPOINT_DIR")" ] || : > "$SHEAF_CHECKPOINT_DIR"/../../run/`

// UseInPlace makes the tasks of a job write to the store, instead of having their node keep their checkpoints.
func (s *Store) UseInPlace(job *sheaf.Job) {
	if s.dir == "" {
		return
	}
	job.Task.Checkpoint = false
	if job.Task.Env == nil {
		job.Task.Env = map[string]string{}
	}
	key := s.work.AddPartitionColumn(job.Split, "checkpoint", func(partition int) string { return s.keys[partition] })
	job.Task.Env[sheaf.CheckpointVariable] = sheaf.EscapeTemplate(s.dir) + "/" + key + "/checkpoint"
}

// PrepareAll calls Prepare for each partition, for tasks that this process does not start.
func (s *Store) PrepareAll() error {
	for partition := range s.keys {
		if err := s.Prepare(partition); err != nil {
			return err
		}
	}
	return nil
}

// IsShared reports whether tasks on other machines write to the store.
func (s *Store) IsShared() bool { return s.dir != "" && s.work.Request.Remote.SharedFS }

// IsLocked reports whether LockScript precedes each attempt. A worker has no command for each attempt.
func (s *Store) IsLocked() bool { return s.IsShared() && !s.work.Request.Worker }

// LockScript returns the template of the commands that precede an attempt on a shared file system.
func LockScript() string {
	return sheaf.EscapeTemplate(reachScript+lockScript+markScript) + "${partition.index}.kept; "
}
