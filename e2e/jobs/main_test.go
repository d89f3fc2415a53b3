package jobs

import (
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

func TestMain(m *testing.M) {
	harness.Suite{Root: true, OwnNetwork: true, Containerd: true}.Main(m)
}

var jobspec = jobtest.Jobspec

// startCluster starts a server, and clients with these settings.
func startCluster(t *testing.T, clients int, settings string) *harness.Cluster {
	t.Helper()
	return harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: clients,
		ClientSettings: "drivers = [\"exec\", \"containerd\", \"wasm\"]\n" + settings})
}
