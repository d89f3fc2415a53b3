package nodes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// startPair starts a server and a client that finds it by gossip, as separate agents. The client may read one directory.
func startPair(t *testing.T, allowed string) (server, client *harness.Agent) {
	t.Helper()
	server = harness.StartAgent(t, harness.Config{Name: "server", Body: harness.ServerBlock()})
	return server, jobtest.StartClient(t, server, "worker", `drivers = ["exec", "wasm"]`,
		fmt.Sprintf("file_root %q {\n shared = true\n}", allowed))
}

// listingJob is a job that prints the names of the files below a directory.
func listingJob(name, dir string) string {
	return fmt.Sprintf(`
job %q {
  input "in" {
    source = "file://%s"
    mount  = "/in"
  }
  split {
    glob = "/*"
  }
  task "list" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "ls /in; cat /in/* > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX"]
    }
  }
  output "out" {
    path = "/out"
  }
}`, name, dir)
}

// TestServerAndClient: a server and a client run as two daemons. Jobs run on the client, whichever of the two receives
// them, and cannot read files outside the client's configured roots.
func TestServerAndClient(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	allowed, forbidden := t.TempDir(), t.TempDir()
	for i, name := range []string{"a", "b", "c"} {
		write(t, filepath.Join(allowed, name), fmt.Sprintf("content %d\n", i))
	}
	write(t, filepath.Join(forbidden, "secret"), "secret\n")
	server, client := startPair(t, allowed)

	for _, agent := range []*harness.Agent{client, server} {
		harness.WaitFor(t, "both are members", func() bool { // on an overloaded machine, gossip may lose a member for a while
			var members []api.Member
			agent.RunJSON(&members, "server", "members", "-json")
			roles := map[string]string{}
			for _, m := range members {
				roles[m.Name] = fmt.Sprint(m.Role, ", leads ", m.Leader)
			}
			return len(members) == 2 && roles["server"] == "server, leads true" && roles["worker"] == "client, leads false"
		})
	}

	for _, agent := range []*harness.Agent{client, server} {
		run := "asked-" + agent.Name
		out := filepath.Join(t.TempDir(), "result")
		agent.MustRun("job", "run", "-id", run, "-o", out, jobspec(t, listingJob("list", allowed)))
		if got := read(t, out, "stdout"); got != "a\nb\nc\n" {
			t.Errorf("got stdout %q, want a, b and c", got)
		}
		for i := range 3 {
			if got := read(t, out, "outputs", "out", fmt.Sprint(i)); got != fmt.Sprintf("content %d\n", i) {
				t.Errorf("partition %d: got %q, want its input", i, got)
			}
		}
		for _, reader := range []*harness.Agent{client, server} {
			if got := reader.Status(run); got.Status != sheaf.RunSucceeded || got.Partitions.Succeeded != 3 {
				t.Errorf("got %+v, want 3 succeeded partitions", got.RunStub)
			}
			if got := reader.MustRun("job", "logs", "-partition", "1", run); !strings.HasSuffix(got, "| b\n") {
				t.Errorf("partition 1: got log %q, want b", got)
			}
		}
	}

	if err := os.Symlink(forbidden, filepath.Join(allowed, "link")); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]string{
		forbidden: "file_root", filepath.Dir(allowed): "file_root", allowed + "/../" + filepath.Base(forbidden): "without ..",
		allowed + "/link": "link",
	} {
		for name, r := range map[string]harness.Result{
			"preview": client.Run("input", "preview", "-json", jobspec(t, listingJob("denied", dir))),
			"plan":    client.Run("job", "plan", jobspec(t, listingJob("denied", dir))),
		} {
			if r.Code != 2 || strings.Contains(r.Stdout+r.Stderr, "secret") || !strings.Contains(r.Stderr, want) {
				t.Errorf("%s of %s: got exit code %d, want 2 and %q\n%s%s", name, dir, r.Code, want, r.Stdout, r.Stderr)
			}
		}
	}
}

// TestChildrenEndWithTheAgent: the child of a task outlived a killed agent, and ran beside the next attempt on another node.
func TestChildrenEndWithTheAgent(t *testing.T) {
	t.Parallel()
	a, dir := jobtest.StartCombined(t, jobtest.ExecOnly), harness.TempDir(t)
	script := `cd ` + dir + `; flock lock sh -c 'touch started; ` + jobtest.WaitForFile("gate") + `'; echo done`
	a.MustRun("job", "run", "-detach", jobspec(t, jobtest.ShellJob("parent", 1, script, "")))
	harness.WaitFor(t, "the child runs", func() bool { _, err := os.Stat(filepath.Join(dir, "started")); return err == nil })
	a.Kill()
	harness.WaitFor(t, "the child has ended", func() bool {
		return harness.Command{Binary: "flock"}.Run("-n", filepath.Join(dir, "lock"), "true").Code == 0
	})
	write(t, filepath.Join(dir, "gate"), "")
	a.Start() // removes the cgroups and mounts
}

// TestServerKilled: while the server is dead, its client's tasks keep running; nothing starts twice.
func TestServerKilled(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	inputDir := t.TempDir()
	held := filepath.Join(inputDir, "held")
	write(t, held, "")
	server, client := startPair(t, inputDir)
	w := jobtest.WatchOpens(t, held)
	gate := filepath.Join(inputDir, "gate")
	client.MustRun("job", "run", "-detach", "-id", "orphan",
		jobspec(t,
			jobtest.ShellJob("orphan", 3,
				`if [ $SHEAF_PARTITION_INDEX = 1 ]; then exec 3<`+held+`; `+jobtest.WaitForFile(gate)+`; fi; echo done`, "")))
	server.WaitRun("orphan", "two are committed and one runs", func(s sheaf.RunSummary) bool {
		return s.Partitions.Succeeded == 2 && len(w.Running()) == 1
	})
	server.Kill()
	write(t, gate, "")
	harness.WaitFor(t, "the task has ended", func() bool { return len(w.Running()) == 0 })
	server.Start()
	client.MustRun("job", "wait", "orphan")
	w.Check()
	for _, p := range server.Partitions("orphan") {
		if p.State != sheaf.PartitionSucceeded || p.Attempt != 1 || p.Losses != 0 {
			t.Errorf("partition %d: got %+v, want a success at attempt 1", p.Index, p)
		}
	}
	if n := len(w.Started()["held"]); n != 1 {
		t.Errorf("got %d starts, want 1", n)
	}
}

// TestConfiguration: errors in a configuration are reported with their position, and the agent does not start.
func TestConfiguration(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ config, want string }{
		"no role":          {``, "no role"},
		"unknown argument": {"colour = \"red\"\n", "colour"},
		"open to others":   {"bind = \"0.0.0.0\"\nserver {\n enabled = true\n }\n", "insecure"},
		"unknown driver":   {"client {\n enabled = true\n drivers = [\"docker\"]\n }\n", "containerd"},
		"relative root":    {"client {\n enabled = true\n file_root \"data\" {\n }\n }\n", "absolute"},
	} {
		r := jobtest.StartRejected(t, harness.Config{Body: c.config})
		if r.Code == 0 || r.Code == 124 || !strings.Contains(r.Stderr, c.want) {
			t.Errorf("%s: got exit code %d, want a failure and the expected message\n%s", name, r.Code, r.Stderr)
		}
	}
	if r := harness.Run("start", "-server"); r.Code != 2 || !strings.Contains(r.Stderr, "data_dir") {
		t.Errorf("no data directory: got exit code %d, want 2 and the expected message\n%s", r.Code, r.Stderr)
	}
}
