package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
)

// TestHeldLevelKeepsWayBack: with max_level, a cluster whose agents are all upgraded runs jobs at the level of the last release, and can go
// back to it. Without the setting, the level rises.
func TestHeldLevelKeepsWayBack(t *testing.T) {
	t.Parallel()
	c := newCluster(t, lastRelease, harness.ClusterConfig{Servers: 1, Binary: lastRelease.agent})
	server, q := c.Servers[0], newQuickstart(t)
	server.Body += c.ClientBlock()
	body := server.Body
	c.Start()
	server.Body = strings.Replace(body, "server {", fmt.Sprint("server {\nmax_level = ", lastRelease.level), 1)
	c.restart(server, harness.Binary)
	q.check(c, harness.Binary)
	if lastRelease.hasOlderLevel() {
		c.waitLevelHeldBy(server, true)
	}
	server.Body = body
	c.restart(server, lastRelease.agent)
	q.check(c, lastRelease.agent)
	c.restart(server, harness.Binary)
	c.waitLevel(level.Newest)
}
