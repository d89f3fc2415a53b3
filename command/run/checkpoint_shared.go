package run

import (
	"os"
	"path/filepath"
	"strconv"

	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/sheaf"
)

// reachScript fails an attempt that could not save its state.
const reachScript = `[ -w "$SHEAF_CHECKPOINT_DIR" ] || { echo "this host cannot write to $SHEAF_CHECKPOINT_DIR:` +
	` set XDG_STATE_HOME to a directory that the hosts share" >&2; exit 73; }; `

// sharesCheckpoints reports whether remote tasks write to the checkpoint directories of this machine. Those of a standing cluster do not:
// they may run as another user, and outlive the command.
func (r *Runner) sharesCheckpoints() bool {
	return r.failureFlags.checkpoint && r.journal != nil && r.plan != nil && r.remoteFlags.sharedFS &&
		r.taskFlags.on != localName && r.taskFlags.on != clusterName
}

// sharedCheckpointScript returns the template of the commands that precede an attempt. They leave the mark for localCheckpoints.continued.
func sharedCheckpointScript() string {
	const mark = `[ -z "$(ls -A "$SHEAF_CHECKPOINT_DIR")" ] || : > "$SHEAF_CHECKPOINT_DIR"/../../run/`
	return sheaf.EscapeTemplate(reachScript+lockScript+mark) + "${partition.index}.kept; "
}

// shareCheckpoints keeps the checkpoints of a job on a shared file system beside the journal, as a local run does. They then survive a
// node that fails, and reach -resume.
func (r *Runner) shareCheckpoints(job *sheaf.Job) error {
	if r.journal == nil || r.plan == nil {
		return nil
	} else if !r.sharesCheckpoints() {
		return r.openCheckpoints(false)
	}
	var shell localagent.Shell
	err := r.useLocalCheckpoints(job, &shell)
	for partition := 0; err == nil && partition < r.plan.Len(); partition++ {
		err = shell.BeforeAttempt(partition)
	}
	return err
}

// hasCheckpoints reports whether -resume would find a checkpoint.
func (r *Runner) hasCheckpoints() bool {
	for partition := 0; r.checkpoints != "" && partition < r.plan.Len(); partition++ {
		if entries, _ := os.ReadDir(filepath.Join(r.checkpoints.link(strconv.Itoa(partition)), "checkpoint")); len(entries) > 0 {
			return true
		}
	}
	return false
}
