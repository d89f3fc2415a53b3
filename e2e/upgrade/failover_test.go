package upgrade

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestFailoverWhileMixed kills leaders while some servers run the last release and the others this version. They must agree on a leader.
func TestFailoverWhileMixed(t *testing.T) {
	t.Parallel()
	c := startCluster(t, lastRelease, 3, 0)
	for upgraded, server := range c.Servers[:2] {
		c.restart(server, harness.Binary)
		for _, leader := range c.Servers {
			c.transferLeadership(leader)
			leader.Kill()
			start := time.Now()
			next := c.Leader()
			t.Logf("%d upgraded: %s replaced %s after %v", upgraded+1, next.Name, leader.Name, time.Since(start))
			leader.Start()
			c.waitHealthy()
		}
	}
}
