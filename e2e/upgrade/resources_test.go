package upgrade

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
)

// TestUnstatedResources: a job of this version's command runs on servers and clients of a release, with the defaults as limits. It is
// measured once both are upgraded.
func TestUnstatedResources(t *testing.T) {
	eachReleaseSince(t, level.Chains, func(t *testing.T, from *release) {
		c := &cluster{harness.NewCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, Binary: from.agent,
			ClientSettings: `drivers = ["exec"]`}), from}
		c.Start()
		server, client := c.Servers[0], c.Clients[0]
		check := func(when string, isLimited bool) {
			t.Helper()
			cli := harness.Command{Env: server.Env()}
			cli.MustRun(t, "job", "run", "-exec", "-count", "5", "--", "true")
			r := cli.Run("job", "run", "-exec", "-retries", "0", "--", "dd", "if=/dev/zero", "of=/dev/null", "bs=200M", "count=1")
			if (r.Code != 0) != isLimited || strings.Contains(r.Stderr, "memory limit of 128MiB") != isLimited {
				t.Errorf("%s: got exit code %d and %q, want a limit: %v", when, r.Code, r.Stderr, isLimited)
			}
		}
		isOld := from.level < level.Measured
		check("in the release", isOld)
		c.restart(client, harness.Binary)
		check("with a new client", isOld)
		c.restart(client, from.agent)
		c.restart(server, harness.Binary)
		c.waitLevel(level.Newest)
		check("with new servers", isOld)
		c.restart(client, harness.Binary)
		check("after the upgrade", false)
	})
}
