package nodes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// mountTmpfs returns the directory of a new in-memory file system.
func mountTmpfs(t *testing.T, mib int) (dir string) {
	t.Helper()
	needs.Root(t)
	dir = t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm", mib)); err != nil {
		t.Fatalf("mount a file system of %d MiB: %v", mib, err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
	return dir
}

// TestClientDiskGC: a client's disk that exceeds its limit costs no result. Deleting runs frees it.
func TestClientDiskGC(t *testing.T) {
	t.Parallel()
	// All runs together fit on the disk, but fill twice what the limit allows.
	const disk, full, outputMiB, runs = 96, 33, 8, 7 // MiB, percent, MiB, and number of runs
	dir := mountTmpfs(t, disk)
	server := harness.StartAgent(t, harness.Config{Name: "server", Body: harness.ServerBlock(`retention { least = "1ms" }`)})
	gc := fmt.Sprintf("gc {\n disk_usage = %d\n interval = \"200ms\"\n}", full)
	worker := harness.StartAgent(t, harness.Config{
		Name: "worker", DataDir: dir, Join: []string{server.GossipAddress()},
		Body: harness.ClientBlock(jobtest.ExecOnly, `resources { disk = "1GiB" }`, gc),
	})
	gate := filepath.Join(t.TempDir(), "gate")
	writerJob := func(name string, n int) string {
		script := fmt.Sprintf(
			"if [ $SHEAF_PARTITION_INDEX = 1 ]; then %s; fi; head -c %d /dev/zero > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX",
			jobtest.WaitForFile(gate), outputMiB<<20)
		return jobspec(t, jobtest.ShellJob(name, n, script, "output \"out\" {\n path = \"/out\"\n }\n"))
	}
	server.MustRun("job", "run", "-q", "-detach", "-id", "live", writerJob("live", 2))
	harness.WaitFor(t, "the live run has an output", func() bool {
		return len(server.Partitions("live")) == 2 && server.Partitions("live")[0].State == sheaf.PartitionSucceeded
	})
	var all []string
	for i := range runs {
		id := fmt.Sprintf("r%d", i)
		all = append(all, id)
		server.MustRun("job", "run", "-q", "-id", id, writerJob(id, 1))
	}
	harness.WaitFor(t, "the client reports its disk", func() bool { return strings.Contains(worker.Log(), "agent job delete") })
	if got := strings.Fields(server.MustRun("job", "list", "-q")); len(got) != runs+1 {
		t.Errorf("got runs %v, want all", got)
	}
	for _, id := range all[1 : runs-1] {
		server.MustRun("job", "delete", id)
	}
	harness.WaitFor(t, "the disk usage is below the limit", func() bool {
		var st unix.Statfs_t
		if err := unix.Statfs(dir, &st); err != nil {
			t.Fatal(err)
		}
		return st.Blocks-st.Bfree <= st.Blocks*full/100
	})
	write(t, gate, "")
	server.MustRun("job", "wait", "live")
	harness.WaitFor(t, "no directories of executions are left", func() bool {
		entries, err := os.ReadDir(filepath.Join(dir, "client", "work"))
		return err == nil && len(entries) == 0
	})
	for run, files := range map[string]int{"live": 2, all[0]: 1, all[runs-1]: 1} {
		out := filepath.Join(t.TempDir(), "out")
		server.MustRun("job", "results", "-o", out, run)
		for i := range files {
			if info, err := os.Stat(filepath.Join(out, "outputs", "out", fmt.Sprint(i))); err != nil || info.Size() != outputMiB<<20 {
				t.Errorf("output %d of %s: got %v, %v, want the complete file", i, run, info, err)
			}
		}
	}
}

// TestClientStartsOnFullDisk: it serves its only copies, and takes work again once there is space.
func TestClientStartsOnFullDisk(t *testing.T) {
	t.Parallel()
	disk, dir := mountTmpfs(t, 32), harness.RandomFiles(t, 1, 1000)
	c := harness.NewCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1,
		ClientSettings: jobtest.ExecOnly + "\nresources { disk = \"1GiB\" }"})
	client, filler := c.Clients[0], filepath.Join(disk, "filler")
	client.DataDir = disk
	c.Start()
	c.Submit("before", copyJob(dir, 1))
	c.WaitSuccess("before")
	client.Kill()
	if err := os.WriteFile(filler, make([]byte, 32<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("got %v, want a full disk", err)
	}
	client.Start()
	checkCopied(t, c.Servers[0], "before", dir)
	time.Sleep(2 * time.Second) // it tries to write again every second
	c.Submit("after", copyJob(dir, 1))
	harness.WaitFor(t, "the run waits for the client's disk", func() bool {
		return strings.Contains(c.Servers[0].MustRun("job", "explain", "after"), "record the number")
	})
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	c.WaitSuccess("after")
	if got := c.Partition("after", 0).Attempt; got != 1 {
		t.Errorf("got attempt %d, want none on the full disk", got)
	}
}
