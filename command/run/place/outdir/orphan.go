package outdir

import (
	"os"
	"path/filepath"
	"strconv"

	"github.com/sheaf-run/agent/command/userfile"
)

// StagingName identifies the staging directory for Reopen.
func (d *Dir) StagingName() string { return filepath.Base(d.staging) }

// Reopen locks the staging directory that a dead run has opened for its tasks, so that they can still commit. It fails if another run has
// removed that directory, even if tasks have created it again: their outputs may then be incomplete. Release must follow.
func (d *Dir) Reopen(name string) (err error) {
	d.staging = join(d.path, name)
	if _, err := os.Lstat(join(d.staging, itemsName)); err != nil {
		return err
	}
	d.absStaging = userfile.RealPath(d.staging)
	d.rescuer.staging, d.rescuer.mirror = d.absStaging, newMirror(d.absStaging)
	d.UseAbsolutePaths()
	d.lock, err = lock(join(d.staging, lockName))
	return err
}

// Release leaves the staging directory to the next run, as a kill does. Close then does nothing.
func (d *Dir) Release() {
	if d.lock != nil {
		_ = d.lock.Close() // only its lock matters
		d.lock = nil
	}
}

// maxEarlierAttempts bounds the search of RestoreEarlier. Numbers jump after a cluster is restored.
const maxEarlierAttempts = 1000

// RestoreEarlier moves back the items that the attempts before one have moved to their {out}, and reports whether there were any.
func (d *Dir) RestoreEarlier(partition int, attempt uint32) bool {
	before := len(d.Restored())
	for back := uint32(1); back < min(attempt, maxEarlierAttempts); back++ {
		_ = d.rescuer.rescue(d.Attempt(partition, attempt-back), partition) // Close tries again
	}
	return len(d.Restored()) > before
}

// Attempt returns the directory of an attempt. See AttemptPrefix.
func (d *Dir) Attempt(partition int, attempt uint32) string {
	return d.AttemptPrefix() + strconv.Itoa(partition) + "-" + strconv.Itoa(int(attempt)) + TaskSuffix
}
