package nodes

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// copyJob returns a job whose output is a copy of the files that harness.RandomFiles has made.
func copyJob(dir string, files int) string {
	return fmt.Sprintf("job \"copy\" {\ncount = %d\noutput \"o\" {}\nshell = \"cp %s/${partition.index} o\"\n}", files, dir)
}

// checkCopied downloads the result of a copyJob, and compares it with the originals.
func checkCopied(t *testing.T, server *harness.Agent, run, dir string) {
	t.Helper()
	out := filepath.Join(t.TempDir(), "result")
	server.MustRun("job", "results", "-o", out, run)
	for _, name := range jobtest.ListFiles(t, dir) {
		if read(t, out, "outputs", "o", name) != read(t, dir, name) {
			t.Errorf("file %s of %s: got other bytes than the original's", name, run)
		}
	}
}

// holderOf returns the index of the client from which a partition is read.
func holderOf(c *harness.Cluster, run string, partition int) int {
	nodes, id := c.Nodes(), c.Partition(run, partition).Node
	return slices.IndexFunc(c.Clients, func(a *harness.Agent) bool { return nodes[a.Name].ID == id })
}

// readAll returns the body of a response.
func readAll(body io.ReadCloser, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer body.Close()
	content, err := io.ReadAll(body)
	return string(content), err
}

// TestOutputsFitOnlyOnce: a run whose outputs do not fit twice succeeds, and says so. The copies follow when there is room.
func TestOutputsFitOnlyOnce(t *testing.T) {
	t.Parallel()
	const diskMiB, files, fileMiB = 64, 20, 4
	dir, disks := harness.RandomFiles(t, files, fileMiB<<20), []string{mountTmpfs(t, diskMiB), mountTmpfs(t, diskMiB)}
	c := harness.NewCluster(t, harness.ClusterConfig{Servers: 1, Clients: 2,
		ClientSettings: jobtest.ExecOnly + "\nslots = 1\nresources { disk = \"1GiB\" }\ngc { interval = \"200ms\" }"})
	for i, a := range c.Clients {
		a.DataDir = disks[i]
	}
	c.Start()
	server := c.Servers[0]
	// Slow tasks let the copies fill both disks, so that the last tasks need them to make way.
	c.Submit("large", strings.Replace(copyJob(dir, files), `"cp `, `"sleep 0.3; cp `, 1))
	c.WaitSuccess("large")
	status, metric := regexp.MustCompile(`copies: 1 for \d+ outputs: client-\d is full`), `sheaf_outputs_single_copy{reason="full"} `
	harness.WaitFor(t, "the status, the report and the metric name the full disk", func() bool {
		report, err := server.API.Copies(t.Context())
		metrics, _ := readAll(server.API.Metrics(t.Context()))
		return err == nil && report.Runs == 1 && len(report.Reasons) == 1 && report.Reasons[0].Code == sheaf.CopyFull &&
			strings.Contains(metrics, fmt.Sprintln(metric+fmt.Sprint(report.Reasons[0].Outputs))) &&
			status.MatchString(server.MustRun("job", "status", "large"))
	})
	if got := server.MustRun("cluster", "status"); !strings.Contains(got, "1 run and 0 uploads have only one copy") {
		t.Errorf("got the status\n%s\nof a cluster without members, want its copies", got)
	}
	checkCopied(t, server, "large", dir)

	for _, disk := range disks {
		if err := unix.Mount("", disk, "", unix.MS_REMOUNT, fmt.Sprintf("size=%dm", 3*diskMiB)); err != nil {
			t.Fatal(err)
		}
	}
	c.WaitCopies()
	if got := server.MustRun("job", "status", "large"); !strings.Contains(got, "copies: 2\n") {
		t.Errorf("got the status\n%s\nwant two copies", got)
	}
	if metrics, err := readAll(server.API.Metrics(t.Context())); err != nil || strings.Contains(metrics, metric) {
		t.Errorf("got %v, or still the metric of a full disk", err)
	}
	c.Clients[0].Kill()
	checkCopied(t, server, "large", dir)
}

// TestDamagedCopy: a file whose bytes have changed is read from the other client, and replaced.
func TestDamagedCopy(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 2)
	for _, size := range []int{100, 5 << 20} {
		for _, reader := range []string{"command", "page"} {
			run, dir := fmt.Sprint(reader, "-", size), harness.RandomFiles(t, 1, size)
			f.Submit(run, copyJob(dir, 1))
			f.WaitSuccess(run)
			want, p := read(t, dir, "0"), f.Partition(run, 0)
			path := filepath.Join(f.Clients[holderOf(f.Cluster, run, 0)].DataDir, "client/store/runs", run, "out/0.1/o/0")
			damaged := []byte(read(t, path))
			damaged[size/2] ^= 1
			if err := os.WriteFile(path, damaged, 0o600); err != nil {
				t.Fatal(err)
			}
			if reader == "command" {
				checkCopied(t, f.Server, run, dir)
			} else {
				harness.WaitFor(t, "the page reads "+run, func() bool {
					// The damage of a large file shows only at its end, so that response breaks off.
					got, err := readAll(f.Server.API.MergedFile(t.Context(), run, "o/0"))
					if got != want && (err == nil || size < 1<<20) {
						t.Fatalf("%s: got %d bytes and %v, want the original", run, len(got), err)
					}
					return err == nil
				})
			}
			harness.WaitFor(t, "the damaged file of "+run+" is replaced", func() bool {
				got, err := os.ReadFile(path)
				return err == nil && string(got) == want
			})
			f.WaitCopies()
			if got := f.Partition(run, 0); got.Attempt != p.Attempt || got.Copy == "" {
				t.Errorf("%s: got %+v, want two copies of the same attempt", run, got)
			}
		}
	}
}

// TestCopyOfShortenedLog: a log that had been moved reported the length of its own notice as the number of dropped bytes.
func TestCopyOfShortenedLog(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 2)
	f.Submit("loud", jobtest.ShellJob("loud", 1, "seq 2000000 >&2", ""))
	f.WaitSuccess("loud")
	notice := regexp.MustCompile(`\S+ were dropped here`)
	want, err := readAll(f.Server.API.Log(t.Context(), "loud", 0, api.LogOptions{Stderr: true}))
	if err != nil || !notice.MatchString(want) {
		t.Fatalf("got %d bytes and %v, want a shortened log", len(want), err)
	}
	f.Clients[holderOf(f.Cluster, "loud", 0)].Kill()
	if got, err := readAll(f.Server.API.Log(t.Context(), "loud", 0, api.LogOptions{Stderr: true})); err != nil || got != want {
		t.Errorf("got %d bytes with %q and %v, want %d with %q", len(got), notice.FindString(got), err, len(want), notice.FindString(want))
	}
}
