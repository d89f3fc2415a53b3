// Package e2e tests the product from outside: the binary, its command line and its HTTP API, with real files and
// drivers, and with processes that are killed.
package e2e

import (
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestMain(m *testing.M) { harness.Suite{Containerd: true}.Main(m) }

// Nearly every test writes inputs and reads results.
var write, read = harness.WriteFile, harness.ReadFile

// startCombined starts an agent that is both server and client, with these settings in its client block.
func startCombined(t *testing.T, settings ...string) *harness.Agent {
	t.Helper()
	return harness.StartAgent(t, harness.Config{Body: harness.ServerBlock() + harness.ClientBlock(settings...)})
}

// execOnly is the setting of a client that has only the exec driver.
const execOnly = `drivers = ["exec"]`

// startClient starts a client that joins a server, with these settings in its client block.
func startClient(t *testing.T, server *harness.Agent, name string, settings ...string) *harness.Agent {
	t.Helper()
	return harness.StartAgent(t, harness.Config{Name: name, Join: []string{server.GossipAddress()}, Body: harness.ClientBlock(settings...)})
}

// startRejected runs `agent start` with a configuration that must not start, and returns the command's result.
func startRejected(t *testing.T, conf harness.Config) harness.Result {
	t.Helper()
	a := harness.NewAgent(t, conf)
	if err := a.Write(a.ConfigFile); err != nil {
		t.Fatal(err)
	}
	return harness.Run("start", "-config", a.ConfigFile)
}

// jobspec writes a jobspec to a file in a new directory, and returns its path.
func jobspec(t testing.TB, hcl string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "job.hcl")
	write(t, path, hcl)
	return path
}
