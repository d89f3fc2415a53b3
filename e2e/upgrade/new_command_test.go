package upgrade

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
)

// TestNewCommandNeedsNewServers: a command that needs a feature of this version tells its user to upgrade the servers.
func TestNewCommandNeedsNewServers(t *testing.T) {
	eachReleaseSince(t, level.Starts, func(t *testing.T, from *release) {
		if from.level < level.Travel {
			checkNewCommands(t, from)
		}
	})
}

func checkNewCommands(t *testing.T, from *release) {
	dir := harness.TempDir(t)
	harness.WriteFile(t, filepath.Join(dir, "data/f"), "content")
	c := startCluster(t, from, 1, 1)
	for args, feature := range map[string]string{
		"run -on cluster -- true":                       "workspace",
		"job run -exec -upload -input data:/in -- true": "uploads",
	} {
		env := harness.Command{Binary: "env", Env: c.Servers[0].Env()}
		r := env.Run(append([]string{"-C", dir, harness.Binary}, strings.Fields(args)...)...)
		if r.Code != 2 || !strings.Contains(r.Stderr, feature) || !strings.Contains(r.Stderr, "upgrade the servers") {
			t.Errorf("agent %s: got exit code %d and %q, want 2 and the advice to upgrade for %s", args, r.Code, r.Stderr, feature)
		}
	}
}
