package tasks

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestCount: count = 3 with an echo of the partition's index prints 0, 1, 2 in order, with every driver that has a
// shell, and also with isolation = "run".
func TestCount(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	for _, c := range []struct{ driver, isolation, config string }{
		{"exec", "partition", `command = "sh"` + "\n" + `args = ["-c", "echo Partition=$SHEAF_PARTITION_INDEX"]`},
		{"exec", "run", `command = "sh"` + "\n" + `args = ["-c", "echo Partition=$SHEAF_PARTITION_INDEX"]`},
		{"containerd", "partition", `args = ["sh", "-c", "echo Partition=$SHEAF_PARTITION_INDEX"]`},
		{"containerd", "run", `args = ["sh", "-c", "echo Partition=$SHEAF_PARTITION_INDEX"]`},
	} {
		t.Run(c.driver+" "+c.isolation, func(t *testing.T) {
			if c.driver == "containerd" {
				c.config += "\n" + `image = "docker-archive:` + jobtest.ImageArchive(t, containerdtest.Busybox(t)) + `"`
			}
			spec := jobspec(t, `
job "count" {
  count     = 3
  isolation = "`+c.isolation+`"
  task "echo" {
    driver = "`+c.driver+`"
    config {
      `+c.config+`
    }
  }
}`)
			out := filepath.Join(t.TempDir(), "result")
			a.MustRun("job", "run", "-o", out, spec)
			if got := read(t, out, "stdout"); got != "Partition=0\nPartition=1\nPartition=2\n" {
				t.Errorf("got stdout %q, want partitions 0 to 2 in order", got)
			}
			for i, want := range []string{"Partition=0\n", "Partition=1\n", "Partition=2\n"} {
				dir := filepath.Join(out, "partitions", string(rune('0'+i)))
				if got := read(t, dir, "stdout"); got != want {
					t.Errorf("partition %d: got stdout %q, want %q", i, got, want)
				}
				if got := read(t, dir, "exit_code"); got != "0\n" && got != "0" {
					t.Errorf("partition %d: got exit code %q, want 0", i, got)
				}
			}
		})
	}
	t.Run("tasks keep the usual timer slack", func(t *testing.T) {
		needs.Root(t) // to read that of another thread
		want := strings.Repeat(read(t, "/proc/self", "timerslack_ns"), 8)
		for _, mode := range []string{"-local", "-unordered"} {
			if r := a.Run("job", "run", mode, "-exec", "-count", "8", "--", "cat", "/proc/self/timerslack_ns"); r.Code != 0 ||
				r.Stdout != want {
				t.Errorf("%s: got exit code %d, want 0, stdout %q, stderr %q", mode, r.Code, r.Stdout, r.Stderr)
			}
		}
	})
	t.Run("one line", func(t *testing.T) {
		r := a.Run("job", "run", "-local", "-exec", "-count", "3", "--", "sh", "-c", "echo Partition=$SHEAF_PARTITION_INDEX")
		if r.Code != 0 || r.Stdout != "Partition=0\nPartition=1\nPartition=2\n" {
			t.Errorf("got exit code %d, want 0, stdout %q, stderr %q", r.Code, r.Stdout, r.Stderr)
		}
	})
}
