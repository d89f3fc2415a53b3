package upgrade

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestFailoverWhileMixed kills leaders while the servers run different versions. Servers of 0.2.0 request pre-votes as soon
// as the leader's port is closed, and later versions wait for the heartbeat timeout: they must still agree on a leader.
func TestFailoverWhileMixed(t *testing.T) {
	eachRollingRelease(t, func(t *testing.T, from *release) {
		c := startCluster(t, from, 3, 0)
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
	})
}
