package cluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// TestReattach: an agent is killed and restarted while its containers run. They continue as the same processes, and the
// servers do not run their partitions again, neither there nor elsewhere.
func TestReattach(t *testing.T) {
	parallel(t)
	program, err := os.ReadFile(gatedTask)
	if err != nil {
		t.Fatal(err)
	}
	// The lease is long, because this test is not about leases and the agent may start slowly on a busy machine.
	c := startCluster(t, harness.ClusterConfig{Servers: 3, Clients: 2, ClientSettings: `drivers = ["containerd", "mock"]`,
		ServerSettings: "heartbeat {\n lease = \"1m\"\n }"})
	archive := containerdtest.DockerArchive(t, containerdtest.Image{
		Ref: "sheaf.test/waiter:1", Files: map[string][]byte{"bin/waiter": program}, Entrypoint: []string{"/bin/waiter"},
	})
	perClient := harness.Scale(slots, 2*slots)
	total := perClient * len(c.Clients)
	in := filepath.Join(c.Shared, "gate")
	if err := os.Mkdir(in, 0o755); err != nil {
		t.Fatal(err)
	}
	for i := range total {
		harness.WriteFile(t, filepath.Join(in, strconv.Itoa(i)), "")
	}
	c.Submit("reattach", fmt.Sprintf(`job "reattach" {
  count   = %d
  backups = false
  input "in" {
    source = "file://%s"
    mount  = "/in"
  }
  task "wait" {
    driver = "containerd"
    config {
      image = "docker-archive:%s"
    }
    env = {
      FREE    = "0"
      CLUSTER = %q
      NODE    = "${node.name}"
    }
    resources {
      cpu    = %d
      memory = 64
    }
  }
  output "out" {
    path = "/out"
  }
}`, total, in, archive, c.Config.Network.Name, slots*taskCPU/perClient))
	var before map[string]container
	harness.WaitFor(t, "all containers run", func() bool {
		before = c.containers(t)
		return len(before) == total
	})
	victim, running := c.Clients[0], 0
	// A restarted agent does not know containers that started after its last checkpoint.
	harness.WaitFor(t, "the checkpoint has them", func() bool { return len(victim.SavedExecutions()) == perClient })
	for _, x := range before {
		if x.node == victim.Name {
			running++
		}
	}
	if running != perClient {
		t.Fatalf("got %d containers on %s, want %d", running, victim.Name, perClient)
	}
	victim.Kill()
	victim.Start()
	c.WaitNodes()
	for partition, previous := range before {
		if current := c.containers(t)[partition]; current != previous {
			t.Errorf("container of partition %s: want %+v, got %+v", partition, previous, current)
		}
	}
	harness.WriteFile(t, filepath.Join(in, "gate"), "")
	s := c.WaitRun("reattach", "it ends", harness.Finished)
	if s.Status != sheaf.RunSucceeded || s.Partitions != (sheaf.PartitionCounts{Total: total, Succeeded: total}) {
		t.Errorf("got %+v, want all partitions succeeded", s)
	}
	for _, p := range c.Partitions("reattach") {
		if p.Attempt != 1 || p.Losses != 0 || p.Failures != 0 {
			t.Errorf("partition %d: got %+v, want a single attempt", p.Index, p)
		}
	}
	c.compareStates()
	t.Logf("%d of %d containers survived the restart of their agent", running, total)
}

// container is a process that runs a partition.
type container struct {
	pid     int
	started string // in clock ticks
	node    string
}

// containers returns the running containers of the cluster, by partition. Two containers for one partition fail the
// test.
func (c *cluster) containers(t *testing.T) map[string]container {
	t.Helper()
	all := map[string]container{}
	paths, err := filepath.Glob("/proc/[0-9]*/environ")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		environ, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(environ, []byte("CLUSTER="+c.Config.Network.Name+"\x00")) {
			continue
		}
		command, _ := os.ReadFile(filepath.Join(filepath.Dir(path), "cmdline"))
		stat, err := os.ReadFile(filepath.Join(filepath.Dir(path), "stat"))
		// Before it executes the container's program, the process still runs another one.
		if err != nil || !bytes.HasPrefix(command, []byte("/bin/waiter\x00")) {
			continue
		}
		env := map[string]string{}
		for _, line := range bytes.Split(environ, []byte{0}) {
			name, value, _ := bytes.Cut(line, []byte("="))
			env[string(name)] = string(value)
		}
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		const startTime = 19 // counted from after the name
		fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		partition := env["SHEAF_PARTITION_INDEX"]
		if other, ok := all[partition]; ok {
			t.Fatalf("partition %s runs twice, as %d and %d", partition, other.pid, pid)
		}
		all[partition] = container{pid: pid, started: string(fields[startTime]), node: env["NODE"]}
	}
	return all
}
