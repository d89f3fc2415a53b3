package upgrade

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// incrementalJob copies its files to its output. It takes the job's name, the source and further blocks.
const incrementalJob = `job %q {
  reuse = true
  input "in" {
    source = %q
    mount  = "/in"
  }
  %s
  task "copy" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "cat $(find -L $SHEAF_INPUT_IN -type f | sort) >$SHEAF_OUTPUT_OUT/all"]
    }
  }
  output "out" {
    path  = "/out"
    merge = "concat"
  }
}`

// splits has a job for each form of a fingerprint, with the level that it needs.
var splits = []struct {
	name, block string
	level       int
}{
	{"files", `split { glob = "/*/*" }`, level.First},
	{"directories", `split { glob = "/*/" }`, level.First},
	{"whole", "count = 1", level.First},
	{"rows", `split { sweep = { n = [1] } }`, level.Items},
	{"records", "split {\nglob = \"/*/*\"\nrecords = \"csv\"\nmax_bytes = \"1KiB\"\n}", level.Items},
}

// TestOutputsStayReusable: the outputs of a release are reused after the upgrade, which fires no trigger. Both then notice an edit that
// keeps a file's size and time. If the client goes back to the last release, only what has run since the upgrade is repeated.
func TestOutputsStayReusable(t *testing.T) {
	eachRelease(t, func(t *testing.T, from *release) {
		c := startCluster(t, from, 1, 1)
		dir := filepath.Join(c.Shared, "in")
		files := map[string]string{}
		put := func(name, content string) {
			path := filepath.Join(dir, name, "t.csv")
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			files[name] = content
			harness.WriteFile(t, path, content)
			if err := os.Chtimes(path, time.Unix(1, 0), time.Unix(1, 0)); err != nil {
				t.Fatal(err)
			}
		}
		put("a", "a,1\n")
		put("b", strings.Repeat("b,\"1\"\n", 500))

		runs := 0
		runAll := func(stage string, unchanged bool) {
			t.Helper()
			if runs > 0 {
				c.waitOutputsReachable("files-1")
			}
			for _, s := range splits {
				if s.level > from.level {
					continue
				}
				runs++
				id := fmt.Sprint(s.name, "-", runs)
				p := c.runJob(id, fmt.Sprintf(incrementalJob, s.name, dir, s.block)).Partitions
				if (p.Reused == p.Total) != unchanged {
					t.Errorf("%s, %s: got %+v, want all reused: %v", stage, id, p, unchanged)
				}
				if got, err := c.download(c.cli().Binary, id); err != nil || got["out/all"] != files["a"]+files["b"] {
					t.Errorf("%s, %s: got %.20q, %v, want %.20q", stage, id, got["out/all"], err, files["a"]+files["b"])
				}
			}
		}
		runAll("in the release", false)
		triggered := func(string, int) {}
		if from.level >= level.Starts {
			triggered = c.startTrigger(fmt.Sprintf(incrementalJob, "watch", dir, "trigger {\non_change = [\"in\"]\npoll = \"1s\"\n}"))
			triggered("in the release", 1)
		}

		c.stopAndUpgrade()
		runAll("after the upgrade", true)
		triggered("after the upgrade", 1)

		put("a", "a,2\n")
		runAll("after an edit", false)
		triggered("after an edit", 2)
		if from == lastRelease {
			c.restart(c.Clients[0], from.agent)
			runAll("with the old client", false)
			runAll("again with the old client", true)
			triggered("with the old client", 2)
			put("a", "a,3\n")
			runAll("with the old client, after an edit", false) // no default needs the new level
			triggered("with the old client, after an edit", 3)
		}
	})
}

// waitOutputsReachable waits until the leader reaches the nodes that store a run's outputs. After a restart it needs a moment to
// reconnect, and does not reuse the outputs of a node that does not respond.
func (c *cluster) waitOutputsReachable(run string) {
	c.T.Helper()
	harness.WaitFor(c.T, "the nodes of "+run+" respond", func() bool {
		s, err := harness.TryQuery(c.Cluster, func(ctx context.Context, a *harness.Agent) (sheaf.RunSummary, error) {
			s, _, err := a.API.Summary(ctx, run, api.Read{Params: map[string][]string{"gaps": {"true"}}})
			return s, err
		})
		return err == nil && s.GapsUnknown == ""
	})
}

// runJob submits a run and returns it once it has succeeded.
func (c *cluster) runJob(run, content string) (s sheaf.RunSummary) {
	c.T.Helper()
	c.Submit(run, content)
	s = c.WaitRun(run, run+" ends", harness.Finished)
	if s.Status != sheaf.RunSucceeded {
		status, err := c.cli().Run("job", "status", run).Output()
		c.T.Fatalf("%s: got %+v, want it to succeed:\n%s%v", run, s, status, err)
	}
	return s
}

// startTrigger submits the standing job "watch". The function that it returns waits for the job's next poll that finds no change, and
// checks how many runs it has started.
func (c *cluster) startTrigger(content string) func(stage string, want int) {
	c.T.Helper()
	harness.Query(c.Cluster, "submit a standing job", func(ctx context.Context, a *harness.Agent) (sheaf.Standing, error) {
		job, err := a.API.Parse(ctx, api.ParseRequest{HCL: content})
		if err != nil {
			return sheaf.Standing{}, err
		}
		return a.API.PutStanding(ctx, job)
	})
	return func(stage string, want int) {
		c.T.Helper()
		start := time.Now()
		harness.WaitFor(c.T, "the trigger has polled "+stage, func() bool {
			x, err := harness.Probe(func(ctx context.Context) (sheaf.Standing, error) {
				return c.Servers[0].API.Standing(ctx, "default", "watch")
			})
			w := x.Watch
			return err == nil && w != nil && w.Looked != nil && w.Looked.After(start) && w.Changed == nil && w.Problem == "" &&
				x.Run != nil && x.Run.Status.Terminal()
		})
		got := 0
		for _, r := range c.Runs() {
			if strings.HasPrefix(string(r.ID), "watch") {
				got++
			}
		}
		if got != want {
			c.T.Errorf("%s: got %d runs of the trigger, want %d", stage, got, want)
		}
	}
}
