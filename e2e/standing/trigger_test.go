package standing

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// triggeredJob returns a job that copies its input file by file, and starts when that changes.
func triggeredJob(name, source, split string) string {
	return fmt.Sprintf(`
job %q {
  reuse = true
  input "in" {
    source = %q
    mount  = "/in"
  }%s
  trigger {
    on_change = ["in"]
    poll      = "1s"
  }
  task "copy" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "cp $SHEAF_INPUT_IN/*.txt $SHEAF_OUTPUT_OUT"]
    }
  }
  output "out" {
    path = "/out"
  }
}
`, name, source, split)
}

// TestChainOfTriggers: of three jobs over a bucket, one changed object runs one partition each. The same data, objects that no
// job matches, and a new result with the same files start nothing.
func TestChainOfTriggers(t *testing.T) {
	t.Parallel()
	const objects = 8
	perFile := "\n  split {\n    glob = \"/*.txt\"\n  }"
	names := []string{"thumbs", "index", "report"}
	g := s3test.Start(t, "photos")
	put := func(name, content string) {
		t.Helper()
		if _, err := g.Client(t).PutObject(t.Context(), "photos", name, strings.NewReader(content), int64(len(content)),
			minio.PutObjectOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	for i := range objects {
		put(fmt.Sprintf("%d.txt", i), fmt.Sprintf("photo %d\n", i))
	}
	a := jobtest.StartCombined(t, jobtest.ExecOnly, s3test.ClientBlock(t, g.URL.String()))
	// The last jobs come first: they wait for results.
	a.MustRun("job", "run", jobspec(t, triggeredJob("report", "job://index/out", "")))
	a.MustRun("job", "run", jobspec(t, triggeredJob("index", "job://thumbs/out", perFile)))
	if r := a.Run("job", "run", jobspec(t, triggeredJob("thumbs", "job://report/out", perFile))); r.Code != 2 ||
		!strings.Contains(r.Stderr, "start each other without end") {
		t.Errorf("cycle: got exit code %d, want 2 and the expected message\n%s", r.Code, r.Stderr)
	}
	a.MustRun("job", "run", jobspec(t, triggeredJob("thumbs", "s3://photos/", perFile)))

	runs := func() map[string][]sheaf.RunStub {
		t.Helper()
		all, _, err := a.API.Runs(t.Context(), api.Read{})
		if err != nil {
			t.Fatal(err)
		}
		byName := map[string][]sheaf.RunStub{}
		for _, r := range all {
			byName[r.Name] = append(byName[r.Name], r)
		}
		return byName
	}
	ended := func(n int) map[string][]sheaf.RunStub {
		t.Helper()
		var byName map[string][]sheaf.RunStub
		harness.WaitFor(t, fmt.Sprintf("each job has ended %d runs", n), func() bool {
			byName = runs()
			return !slices.ContainsFunc(names, func(name string) bool {
				return len(byName[name]) < n || slices.ContainsFunc(byName[name], func(r sheaf.RunStub) bool {
					return r.Status != sheaf.RunSucceeded
				})
			})
		})
		return byName
	}
	ended(1)

	put("3.txt", "another photo\n")
	for name, list := range ended(2) {
		slices.SortFunc(list, func(a, b sheaf.RunStub) int { return a.Submitted.Compare(b.Submitted) })
		if c := list[1].Partitions; len(list) != 2 || c.Total-c.Reused != 1 {
			t.Errorf("%s: got %d runs, the second with %d of %d partitions run, want 2 runs and 1 partition",
				name, len(list), c.Total-c.Reused, c.Total)
		}
	}

	put("notes.md", "no photo")
	put("3.txt", "another photo\n") // the same content again
	polledAt := time.Now()
	harness.WaitFor(t, "the leader has polled the bucket again", func() bool {
		x, err := a.API.Standing(t.Context(), "", "thumbs")
		return err == nil && x.Watch != nil && x.Watch.Looked != nil && x.Watch.Looked.After(polledAt)
	})
	polledAt = time.Now()
	a.MustRun("standing", "start", "thumbs") // a new result with the same files
	harness.WaitFor(t, "the next job has checked the new result", func() bool {
		x, err := a.API.Standing(t.Context(), "", "index")
		return err == nil && x.Watch != nil && x.Watch.Looked != nil && x.Watch.Looked.After(polledAt)
	})
	byName := runs()
	if len(byName["thumbs"]) != 3 || len(byName["index"]) != 2 || len(byName["report"]) != 2 {
		t.Errorf("unchanged data: got %d, %d and %d runs, want 3, 2 and 2",
			len(byName["thumbs"]), len(byName["index"]), len(byName["report"]))
	}
	if content := a.MustRun("job", "graph"); content != "s3://photos/\n└─→ thumbs\n   └─→ index\n      └─→ report\n" {
		t.Errorf("got graph\n%s\nwant the chain of three jobs", content)
	}
}

// TestTriggerWatchesEachNode: a job that runs on every node starts for a new file on any of them.
func TestTriggerWatchesEachNode(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	logs, disks := harness.TempDir(t), []string{harness.TempDir(t), harness.TempDir(t)}
	c := harness.NewCluster(t, harness.ClusterConfig{Servers: 1, Clients: 2,
		ClientSettings: fmt.Sprintf("%s\nfile_root %q {}", jobtest.ExecOnly, logs)})
	for i, a := range c.Clients {
		write(t, disks[i]+"/old", "old\n")
		a.Prepare = func(cmd *exec.Cmd) {
			const script = `mount --bind "$0" "$1" && shift && exec "$@"`
			wrapped := exec.Command("unshare", append([]string{"--mount", "sh", "-c", script, disks[i], logs}, cmd.Args...)...)
			cmd.Path, cmd.Args = wrapped.Path, wrapped.Args
		}
	}
	c.Start()
	server := c.Servers[0]
	server.MustRun("job", "run", "-detach", jobspec(t, fmt.Sprintf(`job "lines" {
		type = "ops"
		input "logs" { source = %q }
		trigger {
			on_change = ["logs"]
			poll      = "1s"
		}
		shell = "cat logs/*"
	}`, logs)))
	waitLog := func(text string) {
		harness.WaitFor(t, "a run prints "+text, func() bool { return strings.Contains(server.Run("job", "logs", "lines").Stdout, text) })
	}
	waitLog("old")
	for i, disk := range disks {
		text := fmt.Sprint("new-", i)
		write(t, disk+"/new", text+"\n")
		waitLog(text)
	}
	if runs := c.Runs(); len(runs) != 3 {
		t.Errorf("got %d runs, want one for each change", len(runs))
	}
}
