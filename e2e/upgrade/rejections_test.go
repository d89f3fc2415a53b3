package upgrade

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// checkSnapshotRejected checks that the cluster does not accept a snapshot.
func (c *cluster) checkSnapshotRejected(snapshot []byte) {
	c.T.Helper()
	leader := c.Leader()
	got, err := harness.Probe(func(ctx context.Context) (api.RestoredSnapshot, error) {
		return leader.API.RestoreSnapshot(ctx, bytes.NewReader(snapshot), true)
	})
	if class := sheaf.ClassOf(err); class != sheaf.Conflict && class != sheaf.Invalid {
		c.T.Errorf("%s restored a snapshot of a newer level: %+v, %v", leader.Name, got, err)
	}
}

// restore replaces the state of the cluster with a snapshot.
func (c *cluster) restore(snapshot []byte) {
	c.T.Helper()
	leader := c.Leader()
	if _, err := harness.Call(func(ctx context.Context) (api.RestoredSnapshot, error) {
		return leader.API.RestoreSnapshot(ctx, bytes.NewReader(snapshot), true)
	}); err != nil {
		c.T.Fatalf("restore a snapshot of release %s: %v", c.from.version, err)
	}
}

// restoreForeign restores the snapshot of another cluster, which had a workload. This cluster then knows its runs, tokens and secrets.
func (c *cluster) restoreForeign(snapshot []byte, source *cluster) {
	c.T.Helper()
	c.restore(snapshot)
	c.SetToken(source.Token)
	run := harness.Query(c.Cluster, "read the first run", func(ctx context.Context, a *harness.Agent) (sheaf.RunSummary, error) {
		run, _, err := a.API.Summary(ctx, "first", api.Read{})
		return run, err
	})
	if run.Status != sheaf.RunSucceeded || run.Partitions.Succeeded != kinds[0].partitions {
		c.T.Errorf("first run after the restore: got %+v, want it succeeded", run)
	}
	harness.Query(c.Cluster, "read the secret", func(ctx context.Context, a *harness.Agent) (sheaf.SecretStub, error) {
		secret, _, err := a.API.Secret(ctx, "default", "word", api.Read{})
		return secret, err
	})
	c.waitLevelBetween(level.Floor, level.Newest) // the clients in the snapshot hold it back until they count as down
}

// checkDowngradeRejected checks that the earlier release rejects the data directory of a newer level, and changes nothing in it.
func (c *cluster) checkDowngradeRejected(s *harness.Agent) {
	t := c.T
	t.Helper()
	s.Stop()
	before := digestTree(t, s.DataDir)
	ctx, stop := context.WithTimeout(t.Context(), harness.Timeout)
	defer stop()
	out, err := exec.CommandContext(ctx, c.from.agent, "start", "-config", s.ConfigFile).CombinedOutput()
	if err == nil || !strings.Contains(string(out), s.DataDir) || !strings.Contains(string(out), "newer version") {
		t.Errorf("the earlier release starts with the data of a newer level: %v\n%s", err, out)
	}
	if after := digestTree(t, s.DataDir); !maps.Equal(before, after) {
		for name := range after {
			if before[name] != after[name] {
				t.Errorf("the earlier release changed %s", name)
			}
		}
		for name := range before {
			if after[name] == "" {
				t.Errorf("the earlier release removed %s", name)
			}
		}
	}
	c.restart(s, harness.Binary)
}

// digestTree returns the digests of all files in a directory, by path.
func digestTree(t testing.TB, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	if err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		all[path] = fmt.Sprintf("%x", sha256.Sum256(b))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

// checkOldServerRejected checks that the cluster rejects a new server of the earlier release, and that the leader says why.
func checkOldServerRejected(c *cluster) {
	c.T.Helper()
	s := c.NewServer("server-late")
	s.Spawn()
	leader := c.Leader()
	harness.WaitFor(c.T, "the leader rejects the old server", func() bool {
		log := leader.Log()
		return strings.Contains(log, "refusing a new server") &&
			strings.Contains(log, "server=server-late")
	})
	if byServer := c.findServer(func(p api.Server) bool { return p.Name == s.Name }); byServer != nil {
		c.T.Errorf("%s was admitted to the cluster", s.Name)
	}
	s.Stop()
}
