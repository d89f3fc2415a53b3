package upgrade

import (
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// TestDataBetweenVersions: clients of the last release and of this version hold, read and merge large files, first under the old server
// and then under the new one.
func TestDataBetweenVersions(t *testing.T) {
	t.Parallel()
	s3 := s3test.Start(t, "old", "new")
	c := &cluster{harness.NewCluster(t, harness.ClusterConfig{Servers: 1, TLS: true, Binary: lastRelease.agent}), lastRelease}
	for i, bucket := range []string{"old", "new", "new"} { // each version has its own bucket, so that a job chooses where it is merged
		access := strings.Replace(s3test.ClientBlock(t, s3.URL.String()), "*", bucket, 1)
		c.Config.ClientSettings = "drivers = [\"exec\"]\nslots = 1" + access
		c.Clients = append(c.Clients, c.NewClient(fmt.Sprint(bucket, "-", i)))
		c.Config.Binary = harness.Binary
	}
	c.Start()
	c.moveData(s3, "before")
	c.restart(c.Servers[0], harness.Binary)
	c.moveData(s3, "after")
}

// moveData has each client produce a file, and then read those of all. Both runs publish. A third has long logs.
func (c *cluster) moveData(s3 *s3test.Service, run string) {
	const logBytes = 100_000
	t, files := c.T, harness.RandomFiles(c.T, 3, 1<<20)
	c.Submit(run, fmt.Sprintf(`job "make" {
  count = 3
  shell = "cp %s/${partition.index} o"
  output "o" {}
  publish { to = "s3://old" }
}`, files))
	c.WaitSuccess(run)
	harness.CheckPublished(t, filepath.Join(s3.Dir, "old", run), files)
	c.Submit(run+"-copy", fmt.Sprintf(`job "copy" {
  input "i" { source = "job://make/o" }
  input "all" {
    source    = "job://make/o"
    broadcast = true
  }
  split { glob = "*" }
  shell = "diff -r all/ %s && cp i/* o"
  retry { attempts = 1 }
  output "o" {}
  publish { to = "s3://new" }
}`, files))
	c.WaitSuccess(run + "-copy")
	harness.CheckPublished(t, filepath.Join(s3.Dir, "new", run+"-copy"), files)

	command := harness.Command{Env: c.Servers[0].Env(), Dir: harness.TempDir(t)}
	got := command.MustRun(t, "run", "-on", "cluster", "-sweep", "i=1..6", "--", fmt.Sprintf(": {i}; cd %s; head -c %d 0", files, logBytes))
	if want := strings.Repeat(harness.ReadFile(t, files, "0")[:logBytes], 6); got != want {
		t.Errorf("stdout differs: got %d bytes, want %d", len(got), len(want))
	}
}

// TestDirectBetweenVersions: a client of the last release and one of this version run a job with direct. Then the old client is the only
// holder for a new transient client.
func TestDirectBetweenVersions(t *testing.T) {
	t.Parallel()
	s3, files := s3test.Start(t, "lake"), harness.RandomFiles(t, 6, 1<<20)
	access := s3test.ClientBlock(t, s3.URL.String())
	c := harness.NewCluster(t, harness.ClusterConfig{Servers: 1, ClientSettings: "drivers = [\"exec\"]\nslots = 1" + access})
	c.Clients = append(c.Clients, c.NewClient("new"))
	c.Config.Binary = lastRelease.agent
	c.Clients = append(c.Clients, c.NewClient("old"))
	c.Start()
	user := harness.Command{Env: append(c.Servers[0].Env(), s3test.Env(s3.URL.String())...), Dir: harness.TempDir(t)}
	check := func(run string) {
		c.Submit(run, fmt.Sprintf(`job "make" {
  count = 6
  shell = "sleep 0.3; cp %s/${partition.index} o"
  output "o" {}
  publish {
    to     = "s3://lake"
    direct = true
  }
}`, files))
		c.WaitSuccess(run)
		harness.CheckPublished(t, filepath.Join(s3.Dir, "lake", run), files)
		user.MustRun(t, "run", "-on", "cluster", "-direct", "-sweep", "i=0..5", "-o", "s3://lake/command-"+run, "--",
			"sleep 0.3; cp "+files+"/{i} {out}")
		for i := range 6 {
			contents := slices.Collect(maps.Values(s3.Objects(t, "lake/command-"+run)))
			if name := fmt.Sprint(i); !slices.Contains(contents, harness.ReadFile(t, files, name)) {
				t.Errorf("%s: got no object with the content of file %s, want one", run, name)
			}
		}
	}
	check("mixed")
	c.Clients[0].Stop()
	config := filepath.Join(harness.TempDir(t), "node.hcl")
	harness.WriteFile(t, config, "client {\ns3 \"*\" {\nuser_settings = true\nwritable = true\n}\n}")
	token := filepath.Join(harness.TempDir(t), "token")
	harness.WriteFile(t, token, c.Servers[0].JoinToken("spot"))
	harness.SpawnTransient(t, func(cmd *exec.Cmd) {
		cmd.Env, cmd.SysProcAttr = append(cmd.Env, s3test.Env(s3.URL.String())...), nil
	}, "-config", config, "-token-file", token).WaitReady()
	check("pool")
}
