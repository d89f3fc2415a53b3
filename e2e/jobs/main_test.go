package jobs

import (
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestMain(m *testing.M) {
	harness.Suite{Root: true, OwnNetwork: true, Containerd: true}.Main(m)
}

// jobspec writes a jobspec to a file in a new directory, and returns its path.
func jobspec(t *testing.T, hcl string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "job.hcl")
	harness.WriteFile(t, path, hcl)
	return path
}

// startCluster starts a server, and clients with these settings.
func startCluster(t *testing.T, clients int, settings string) *harness.Cluster {
	t.Helper()
	return harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: clients,
		ClientSettings: "drivers = [\"exec\", \"containerd\", \"wasm\"]\n" + settings})
}
