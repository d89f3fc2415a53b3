package nodes

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// awaitJoinToken creates a join token, once the cluster's level allows it.
func awaitJoinToken(t *testing.T, a *harness.Agent) (token string) {
	harness.WaitFor(t, "the level allows join tokens", func() bool {
		r := a.Run("pool", "token", "spot")
		token = r.Stdout
		return r.Code == 0
	})
	return token
}

// checkpointJob returns a job whose task runs a script with $dir as its checkpoint.
func checkpointJob(name, blocks, script string) string {
	return strings.Replace(outputJob(name, blocks, "dir=$SHEAF_CHECKPOINT_DIR; "+script), "driver =", "checkpoint = true\ndriver =", 1)
}

// TestCheckpointTravels: a task counts its attempts in its checkpoint. It is failed, evicted, lost, drained and stopped, and each next
// attempt continues on another node. The first to run need not be attempt 1: a placement that races with a node's Hello is released.
func TestCheckpointTravels(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, TLS: true, ClientSettings: "drivers = []"})
	cli, gate := c.Servers[0], filepath.Join(harness.TempDir(t), "gate")
	token := awaitJoinToken(t, cli)
	c.Submit("long", checkpointJob("long", "retry {\nattempts = 2\ndelay = \"1ms\"\n}\nfailure {\nkeep_output = true\n}",
		`mkdir -p $dir/sub; printf . >> $dir/sub/steps; ln -sf sub/steps $dir/latest; cp $dir/latest $SHEAF_OUTPUT_OUT/steps; `+
			`[ $(cat $dir/latest) != . ] || exit 1; trap 'printf s >> $dir/latest; exit 0' TERM; cat $dir/latest; `+
			`until [ -e `+gate+` ]; do sleep 0.05; done`))
	continuesWith := func(want string) {
		t.Helper()
		got := ""
		if !harness.Eventually(time.Minute, func() bool {
			got = cli.Run("job", "logs", "long/0").Stdout
			return strings.HasSuffix(got, "| "+want+"\n")
		}) {
			t.Fatalf("got the steps %q, want %q\n%s%s", got, want, cli.Run("partition", "status", "long/0").Stdout,
				cli.Run("job", "logs", "-stderr", "long/0").Stdout)
		}
	}

	client := harness.Join(t, token, "-grace", "0s")
	continuesWith("..")
	_ = syscall.Kill(client.PID(), syscall.SIGTERM)
	client.WaitExit(0, "leaving")
	if got := cli.MustRun("job", "results", "long", "-failed"); !strings.Contains(got, "steps") {
		t.Errorf("got\n%s\nwant the kept output of the first attempt", got)
	}
	client = harness.Join(t, token)
	continuesWith("..s.")
	client.Kill()

	var lasting []*harness.Agent
	for _, name := range []string{"first", "second"} {
		c.Config.ClientSettings = `drivers = ["exec"]` + "\n" + `drain_on_shutdown = "1ms"`
		lasting = append(lasting, c.NewClient(name))
	}
	lasting[0].Start()
	harness.WaitFor(t, "the task moves", func() bool { return c.Partition("long", 0).Node == c.Nodes()["first"].ID })
	continuesWith("..s.")
	lasting[0].Stop()
	lasting[1].Start()
	continuesWith("..s.s.")

	cli.MustRun("job", "stop", "long")
	harness.WaitFor(t, "the older checkpoints are deleted", func() bool {
		saved, _ := filepath.Glob(filepath.Join(c.Clients[0].DataDir, "client/store/runs/long/out/*"))
		return len(saved) == 0
	})
	write(t, gate, "")
	cli.MustRun("job", "retry", "long")
	c.WaitSuccess("long")
	continuesWith("..s.s.s.")

	lasting[0].Start()
	harness.WaitFor(t, "the drained client is back in service", func() bool { return c.Nodes()["first"].Eligible })
}

// TestResultsOutliveTransientClients: clients come and go, half of them killed with their disk, while the leader and a holder are killed
// too. Every partition is committed once, and the result is whole after the last client is gone.
func TestResultsOutliveTransientClients(t *testing.T) {
	t.Parallel()
	clients, concurrent, partitions := harness.Scale(8, 200), harness.Scale(3, 20), harness.Scale(200, 3000)
	life, duration := harness.Scale(500*time.Millisecond, 2*time.Second), harness.Scale("0.05", "1")
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 3, Clients: 2, TLS: true, ClientSettings: "drivers = []"})
	token := awaitJoinToken(t, c.Servers[0])
	c.Submit("churn", outputJob("churn", fmt.Sprint("count = ", partitions),
		`sleep `+duration+`; seq $SHEAF_PARTITION_INDEX > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX; echo $SHEAF_PARTITION_INDEX`))
	rng := rand.New(rand.NewPCG(1, 2))
	var alive []*harness.Transient
	waitForFewer := func(n int) {
		harness.WaitFor(t, "clients exit", func() bool {
			alive = slices.DeleteFunc(alive, func(x *harness.Transient) bool { return !x.Running() })
			return len(alive) < n
		})
	}
	for i := range clients {
		waitForFewer(concurrent)
		switch i {
		case clients / 2:
			leader := c.Leader()
			leader.Kill()
			leader.Start()
		case clients * 3 / 4:
			c.Clients[0].Kill()
			c.Clients[0].Start()
		}
		client := harness.Join(t, token)
		alive = append(alive, client)
		signal := []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM}[i%2]
		timer := time.AfterFunc(life+time.Duration(rng.Int64N(int64(4*life))), func() { _ = syscall.Kill(client.PID(), signal) })
		t.Cleanup(func() { timer.Stop() })
	}
	waitForFewer(1)
	for range concurrent {
		alive = append(alive, harness.SpawnTransient(t, func(cmd *exec.Cmd) { cmd.Stdin = strings.NewReader(token) }, "-token-file", "-"))
	}
	c.WaitSuccess("churn")
	for _, client := range alive {
		client.Kill()
	}

	dir := filepath.Join(t.TempDir(), "result")
	c.Leader().MustRun("job", "results", "churn", "-o", dir)
	want := ""
	for i, p := range c.Partitions("churn") {
		if i > 0 {
			want += strconv.Itoa(i) + "\n"
		}
		if got := read(t, dir, "outputs/out", strconv.Itoa(i)); got != want || p.Failures > 0 {
			t.Fatalf("partition %d: got %d bytes and %d failures, want %d bytes and none", i, len(got), p.Failures, len(want))
		}
	}
	if got := c.Leader().MustRun("job", "logs", "churn/7"); !strings.HasSuffix(got, "| 7\n") {
		t.Errorf("got the log %q, want %q", got, "7\n")
	}
}

// TestResultsWaitForAHolder: without a holder nothing succeeds, and the run says why. Splits and reduces run on transient clients, and the
// run continues after the client that listed its files is forgotten. A result that is lost with its holder points to its published copy.
func TestResultsWaitForAHolder(t *testing.T) {
	t.Parallel()
	data, published := harness.TempDir(t), harness.TempDir(t)
	c := harness.StartCluster(t,
		harness.ClusterConfig{Servers: 1, Clients: 1, TLS: true, ServerSettings: "heartbeat {\nlease = \"2s\"\ngrace = \"1s\"\n}",
			ClientSettings: fmt.Sprintf("drivers = []\nfile_root %q {\nwritable = true\n}", published)})
	cli, config := c.Servers[0], filepath.Join(harness.TempDir(t), "client.hcl")
	token := awaitJoinToken(t, cli)
	for _, name := range []string{"a", "b"} {
		harness.WriteFile(t, filepath.Join(data, name), name+"\n")
	}
	harness.WriteFile(t, config, harness.ClientBlock(`drivers = ["exec"]`, fmt.Sprintf("file_root %q {\nshared = true\n}", data)))
	cli.MustRun("node", "eligibility", c.Clients[0].Name, "-disable")
	client := harness.Join(t, token, "-config", config)
	c.Submit("held", outputJob("held", fmt.Sprintf(`input "in" {
    source = "file://%s"
    mount  = "/in"
  }
  split {
    glob = "/*"
  }
  publish {
    to = "file://%s"
  }
  reduce "sum" {
    task "t" {
      driver = "exec"
      config {
        command = "sh"
        args    = ["-c", "cat $SHEAF_INPUT_OUT/* > $SHEAF_OUTPUT_ALL/all"]
      }
    }
    output "all" {
      path = "/all"
    }
  }`, data, published), `cp $SHEAF_INPUT_IN/* $SHEAF_OUTPUT_OUT`))
	harness.WaitFor(t, "the run explains its wait", func() bool {
		return strings.Contains(cli.MustRun("job", "explain", "held"), "starts no tasks: its results cannot be pushed: no lasting client")
	})
	if got := cli.Status("held").Partitions.Succeeded; got != 0 {
		t.Errorf("got %d successes without a holder, want none", got)
	}
	client.Kill()
	isDown := func(name string) func() bool { return func() bool { return c.Nodes()[name].Status == sheaf.NodeDown } }
	harness.WaitFor(t, "the client is lost", isDown(client.Name))
	if got := cli.MustRun("node", "purge", "-filter", "true", "-yes"); got != "1 node removed\n" {
		t.Errorf("got %q, want only the node that is down removed", got)
	}
	cli.MustRun("node", "eligibility", c.Clients[0].Name, "-enable")
	harness.Join(t, token, "-config", config)
	c.WaitSuccess("held")
	dir := filepath.Join(t.TempDir(), "result")
	cli.MustRun("job", "results", "held", "-o", dir)
	if got := read(t, dir, "outputs/all/all"); got != "a\nb\n" {
		t.Errorf("got %q, want both inputs", got)
	}

	c.Clients[0].Kill()
	harness.WaitFor(t, "the holder is lost", isDown(c.Clients[0].Name))
	_ = os.RemoveAll(dir)
	if r := cli.Run("job", "results", "held", "-o", dir); r.Code == 0 || !strings.Contains(r.Stderr, published+"/held/manifest.json") {
		t.Errorf("got exit code %d and %q, want an error with the published manifest", r.Code, r.Stderr)
	}
}
