package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// rollingRestart: all agents are restarted one after another under load, as for an upgrade. No work is lost, and no log has a line of level
// ERROR, because no operator has to act.
func rollingRestart(c *cluster, t *testing.T) {
	l := newLedger(c, t, "rolling-restart", 200, 100*time.Millisecond)
	acked, count, stop := c.startSubmitters("rolling", 8, 40)
	l.waitMidway()
	for _, a := range c.All() {
		before := count()
		a.Stop()
		a.Start()
		harness.WaitFor(t, "the cluster accepts runs after the restart of "+a.Name, func() bool { return count() > before })
	}
	l.release()
	stop()
	l.check()
	c.checkAcknowledged(acked)
	for _, a := range c.All() {
		for line := range strings.Lines(harness.ReadFile(t, a.LogFile)) {
			if strings.Contains(line, "level=ERROR") {
				t.Errorf("%s: %s", a.Name, line)
			}
		}
	}
}
