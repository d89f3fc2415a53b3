package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// gatedJob creates the file "started" in a directory, and runs until the file "open" exists there. Every release accepts it.
const gatedJob = `job "gated" {
  count = 2
  task "wait" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "cd %s; : >started; until [ -e open ]; do sleep 0.05; done"]
    }
  }
}`

// hasGatedStarted reports whether a task of gatedJob has started in the shared directory.
func (c *cluster) hasGatedStarted() bool {
	_, err := os.Stat(filepath.Join(c.Shared, "started"))
	return err == nil
}

// TestStoppedClusterOpens: this version starts on the data directories of a stopped cluster of each release. The runs in its snapshots
// and logs keep their results and get second copies, an unfinished run ends, and tokens and secrets still work. A snapshot that the
// release has saved can then be restored, in that cluster and in a new one.
func TestStoppedClusterOpens(t *testing.T) {
	eachRelease(t, func(t *testing.T, from *release) {
		c := startCluster(t, from, 3, 2)
		w, memberToken := newWorkload(t, c, from.agent), c.createMemberToken()
		w.runEach("in-snapshot")
		snapshot, inSnapshot := c.saveSnapshot(), w.finishedRuns()
		w.runEach("in-log")
		c.Submit("unfinished", fmt.Sprintf(gatedJob, c.Shared))
		harness.WaitFor(t, "the unfinished run has started", c.hasGatedStarted)

		c.stopAndUpgrade()
		w.binaries = []string{harness.Binary}
		harness.WriteFile(t, filepath.Join(c.Shared, "open"), "")
		c.WaitSuccess("unfinished")
		w.checkAll()
		c.WaitCopies()
		for _, a := range c.Clients {
			a.Stop()
			w.checkAll()
			a.Start()
			c.WaitNodes()
		}
		w.runEach("upgraded")
		c.checkMemberPermissions(memberToken)
		watchDigests(t, c, level.Newest).waitCompared()
		if from.hasOlderLevel() {
			c.checkDowngradeRejected(c.Servers[0])
		}

		c.restore(snapshot)
		c.waitLevel(level.Newest)
		c.waitHealthy()
		if s, err := c.Summary("unfinished"); sheaf.ClassOf(err) != sheaf.NotFound {
			t.Errorf("got %+v, %v after the restore, want no run that is newer than the snapshot", s, err)
		}
		w.checkRuns(inSnapshot)
		w.runEach("restored")
		c.checkMemberPermissions(memberToken)
		c.startSibling().restoreForeign(snapshot, c)
	})
}
