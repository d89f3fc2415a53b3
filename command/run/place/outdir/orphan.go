package outdir

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/userfiles/userfile"
)

// StagingName identifies the staging directory for Reopen.
func (d *Dir) StagingName() string { return filepath.Base(d.staging) }

// Reopen locks the staging directory that a dead run has opened for its tasks, so that they can still commit. It fails if another run has
// removed that directory, even if tasks have created it again: their outputs may then be incomplete. Release must follow.
func (d *Dir) Reopen(name string) error {
	d.staging = join(d.path, name)
	if _, err := os.Lstat(join(d.staging, itemsName)); err != nil {
		return err
	}
	d.absStaging = userfile.RealPath(d.staging)
	d.rescuer.staging, d.rescuer.mirror = d.absStaging, newMirror(d.absStaging)
	d.UseAbsolutePaths()
	return d.claim()
}

// Release leaves the staging directory to the next run, as a kill does. Close then does nothing.
func (d *Dir) Release() {
	if d.lock != nil {
		_ = d.lock.Abandon() // only its lock matters
		d.lock = nil
	}
}

// maxEarlierAttempts is the number up to which earlierAttempts counts. Numbers jump far beyond it after a cluster is restored.
const maxEarlierAttempts = 1000

// earlierAttempts returns the directories that the attempts before one may have, the latest first.
func (d *Dir) earlierAttempts(partition int, attempt uint32) (dirs []string) {
	var numbers []uint32
	if attempt <= maxEarlierAttempts {
		for n := uint32(1); n < attempt; n++ {
			numbers = append(numbers, n)
		}
	} else {
		parent, prefix := filepath.Split(d.AttemptPrefix() + strconv.Itoa(partition) + "-")
		entries, _ := os.ReadDir(parent) // Close tries again
		for _, e := range entries {
			text, isAttempt := strings.CutPrefix(strings.TrimSuffix(e.Name(), TaskSuffix), prefix)
			if n, err := strconv.ParseUint(text, 10, 32); isAttempt && err == nil && uint32(n) < attempt {
				numbers = append(numbers, uint32(n))
			}
		}
		slices.Sort(numbers)
	}
	for _, n := range slices.Backward(numbers) {
		dirs = append(dirs, d.Attempt(partition, n))
	}
	return dirs
}

// RestoreEarlier moves back the items that the attempts before one have moved to their {out}, and reports whether there were any.
func (d *Dir) RestoreEarlier(partition int, attempt uint32) bool {
	before := len(d.Restored())
	for _, dir := range d.earlierAttempts(partition, attempt) {
		_ = d.rescuer.rescue(dir, partition) // Close tries again
	}
	return len(d.Restored()) > before
}

// Attempt returns the directory of an attempt. See AttemptPrefix.
func (d *Dir) Attempt(partition int, attempt uint32) string {
	return d.AttemptPrefix() + strconv.Itoa(partition) + "-" + strconv.Itoa(int(attempt)) + TaskSuffix
}
