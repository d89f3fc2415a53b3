package jobs

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// startConfined starts a client that has only some memory, together with its tasks.
func startConfined(t *testing.T, c *harness.Cluster, u harness.User, memory int64) *harness.Agent {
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

	client, gate := u.NewClient(c, "confined"), filepath.Join(c.Dir, "confined")
	prepare := client.Prepare
	client.Prepare = func(cmd *exec.Cmd) {
		prepare(cmd)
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
	c := harness.StartCluster(t, harness.ClusterConfig{Insecure: true, Servers: 1, ClientSettings: `drivers = ["exec"]`})
	client, gate := startConfined(t, c, harness.User{IsRoot: true}, 2<<30), filepath.Join(c.Shared, "gate")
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
	if got := c.Leader().MustRun("job", "status", "shared"); !strings.Contains(got, "restarted because a node ran short of memory") {
		t.Errorf("got the summary %q, want the restarts", got)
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

// splitJob returns a job with a partition for each of some new files, named 0, 1 and so on. Its script runs in the cluster's Shared.
func splitJob(t *testing.T, c *harness.Cluster, files int, script, settings string) string {
	dir := filepath.Join(c.Shared, "in")
	for i := range files {
		harness.WriteFile(t, filepath.Join(dir, fmt.Sprint(i)), "")
	}
	return shellJob("cd "+c.Shared+"; "+script, fmt.Sprintf("input \"in\" { source = %q }\nsplit { glob = \"*\" }\n%s", dir, settings))
}

// TestSpikeStallsNoNode: one long task needed much memory at its start, and no other began until it had ended.
func TestSpikeStallsNoNode(t *testing.T) {
	t.Parallel()
	harness.EachUser(t, func(t *testing.T, u harness.User) {
		c := harness.StartCluster(t, harness.ClusterConfig{Insecure: true, Servers: 1, ClientSettings: `drivers = ["exec"]`})
		startConfined(t, c, u, 1<<30)
		c.Submit("r", splitJob(t, c, 20, "if [ ${item.name} = 0 ]; then "+holdMemory(420)+"; touch spiked; "+
			"until [ $(ls done* | wc -l) = 19 ]; do sleep 0.2; done; "+
			"else until [ -e spiked ]; do sleep 0.2; done; touch done${item.name}; fi", ""))
		c.WaitSuccess("r")
	})
}

// TestDownloadsThenComputing: tasks with one attempt all began while the first ones waited, and most were then killed for memory.
func TestDownloadsThenComputing(t *testing.T) {
	t.Parallel()
	harness.EachUser(t, func(t *testing.T, u harness.User) {
		c := harness.StartCluster(t, harness.ClusterConfig{Insecure: true, Servers: 1, ClientSettings: `drivers = ["exec"]`})
		startConfined(t, c, u, int64(runtime.NumCPU()+2)*256<<20)
		c.Submit("r", splitJob(t, c, 3*runtime.NumCPU(), "sleep 1; "+holdMemory(220), "retry { attempts = 1 }"))
		checkFirstAttempts(t, c, "r")
	})
}

// TestTaskThatOutgrowsTheNode: without root, its failure named only a signal.
func TestTaskThatOutgrowsTheNode(t *testing.T) {
	t.Parallel()
	harness.EachUser(t, func(t *testing.T, u harness.User) {
		c := harness.StartCluster(t, harness.ClusterConfig{Insecure: true, Servers: 1, ClientSettings: `drivers = ["exec"]`})
		startConfined(t, c, u, 512<<20)
		c.Submit("r", shellJob(holdMemory(1000), "retry { attempts = 1 }"))
		waitFailure(t, c, "r", "of memory")
	})
}
