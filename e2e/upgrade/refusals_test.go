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
	"github.com/sheaf-run/agent/e2e/trial"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// refuses checks that the cluster does not accept a snapshot.
func (c *cluster) refuses(snapshot []byte) {
	c.t.Helper()
	leader := c.leader()
	got, err := ask(func(ctx context.Context) (api.RestoredSnapshot, error) {
		return leader.api.RestoreSnapshot(ctx, bytes.NewReader(snapshot), true)
	})
	if class := sheaf.ClassOf(err); class != sheaf.Conflict && class != sheaf.Invalid {
		c.t.Errorf("%s restored a snapshot of a newer level: %+v, %v", leader.name, got, err)
	}
}

// restore replaces the state of this cluster with a snapshot of one of the earlier release. This cluster then knows its
// runs, tokens and secrets, and rises to the newest level again.
func (c *cluster) restore(snapshot []byte, of *cluster) {
	c.t.Helper()
	s := c.servers[0]
	if _, err := ask(func(ctx context.Context) (api.RestoredSnapshot, error) {
		return s.api.RestoreSnapshot(ctx, bytes.NewReader(snapshot), true)
	}); err != nil {
		c.t.Fatalf("restore a snapshot of the earlier release: %v", err)
	}
	c.token = of.token
	s.connect()
	run := anyone(c, "the first run", func(ctx context.Context, a *agent) (sheaf.RunSummary, error) {
		run, _, err := a.api.Summary(ctx, "first", api.Read{})
		return run, err
	})
	if run.Status != sheaf.RunSucceeded || run.Partitions.Succeeded != kinds[0].partitions {
		c.t.Errorf("the first run was restored as %+v", run)
	}
	anyone(c, "the secret", func(ctx context.Context, a *agent) (sheaf.SecretStub, error) {
		secret, _, err := a.api.Secret(ctx, "default", "word", api.Read{})
		return secret, err
	})
	c.atLevel(level.Newest)
}

// refusedByFormer checks that the earlier release refuses the data directory of a newer level, and changes nothing in it.
func refusedByFormer(t *testing.T, s *agent) {
	t.Helper()
	s.stop()
	trial.Write(t, s.file, s.config)
	before := contents(t, s.dir)
	ctx, stop := context.WithTimeout(t.Context(), askFor)
	defer stop()
	out, err := exec.CommandContext(ctx, s.c.from.agent, "start", "-config", s.file).CombinedOutput()
	if err == nil || !strings.Contains(string(out), s.dir) || !strings.Contains(string(out), "newer version") {
		t.Errorf("the earlier release starts with the data of a newer level: %v\n%s", err, out)
	}
	if after := contents(t, s.dir); !maps.Equal(before, after) {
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
	s.run(current)
}

// contents returns the digests of all files in a directory, by path.
func contents(t *testing.T, dir string) map[string]string {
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

// newcomerRefused checks that the cluster does not take in a new server of the earlier release, and that the leader says
// why.
func newcomerRefused(c *cluster) {
	c.t.Helper()
	s := c.agent("server-late", "bootstrap_expect = 3")
	s.program = c.from.agent
	s.start()
	leader := c.leader()
	trial.Await(c.t, "the leader refuses the old server", func() bool {
		b, err := os.ReadFile(leader.log)
		return err == nil && strings.Contains(string(b), "refusing a new server: upgrade it") &&
			strings.Contains(string(b), "server=server-late")
	})
	if at := c.serverOf(func(p api.Server) bool { return p.Name == s.name }); at != nil {
		c.t.Errorf("%s was taken in", s.name)
	}
	s.stop()
}
