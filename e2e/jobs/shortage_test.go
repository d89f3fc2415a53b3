package jobs

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/e2e/harness"
)

// startConfined starts a client that has only some memory, together with its tasks.
func startConfined(t *testing.T, c *harness.Cluster, memory int64) *harness.Agent {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	tree, err := cgroup.Find()
	must(err)
	area, err := tree.Area(cgroup.Owner("test", c.Dir))
	must(err)
	t.Cleanup(func() { _ = area.Remove() }) // after the client has stopped
	group, err := area.Group("client")
	must(err)
	defer group.Close()
	must(group.Limit(cgroup.Limits{Memory: memory}))

	client, gate := c.NewClient("confined"), filepath.Join(c.Dir, "confined")
	client.Prepare = func(cmd *exec.Cmd) {
		cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", `until [ -e "$0" ]; do sleep 0.01; done; exec "$@"`, gate}, cmd.Args...)
	}
	client.Spawn()
	must(group.Add(client.Process().PID()))
	harness.WriteFile(t, gate, "")
	client.WaitReady()
	return client
}

// TestShortageOfMemory: twelve tasks that look small all take a third of the node at the same time.
func TestShortageOfMemory(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, ClientSettings: `drivers = ["exec"]`})
	client, gate := startConfined(t, c, 2<<30), filepath.Join(c.Shared, "gate")
	const keep = `/usr/bin/python3 -c 'import os; b = b"x" * (450 << 20); ` +
		`os.system("touch %[1]s.full; until [ -e %[1]s ]; do sleep 0.2; done")'`
	c.Submit("stated", shellJob(fmt.Sprintf(keep, gate), `resources { memory = "512MiB" }`))
	harness.WaitFor(t, "the stated task has its memory", func() bool {
		files, _ := filepath.Glob(gate + ".full")
		return len(files) > 0
	})

	c.Submit("shared", shellJob(holdMemory(600), "count = 12"))
	c.WaitSuccess("shared")
	var losses int
	for _, p := range c.Partitions("shared") {
		if losses += p.Losses + int(p.Attempt) - 1; p.Failures > 0 {
			t.Errorf("partition %d: got %d failures, want none", p.Index, p.Failures)
		}
	}
	if losses == 0 {
		t.Error("got no preemption, want a shortage")
	}
	c.Submit("once", shellJob(holdMemory(600), "count = 12\nretry { attempts = 1 }"))
	waitFailure(t, c, "once", "the node ran short of memory")
	for _, p := range c.Partitions("once") {
		if p.Failures > 1 || p.Losses > 0 {
			t.Errorf("partition %d: got %d failures and %d losses, want one execution", p.Index, p.Failures, p.Losses)
		}
	}

	harness.WriteFile(t, gate, "")
	checkFirstAttempts(t, c, "stated")
	c.Submit("alone", shellJob(holdMemory(3000), "retry { attempts = 1 }"))
	waitFailure(t, c, "alone", "(the node has 2GiB)")
	if !client.Running() || c.Nodes()["confined"].Session != 1 {
		t.Errorf("got the node %+v, want the first session of a running client", c.Nodes()["confined"])
	}
}
