package client

import (
	"bytes"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestLimitsOfTasks: the node knows whether the kernel will limit its tasks, and the log says what an agent without
// cgroups needs.
func TestLimitsOfTasks(t *testing.T) {
	needs.Root(t)
	const variable = "SHEAF_TEST_NO_CGROUPS"
	hidden := os.Getenv(variable) != ""
	var log bytes.Buffer
	c := &Client{cfg: Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
	if got := c.enforceLimits(t.Context()); got == hidden {
		t.Errorf("got enforced = %v, want %v", got, !hidden)
	}
	if warned := strings.Contains(log.String(), "level=WARN") && strings.Contains(log.String(), "Delegate=yes"); warned != hidden {
		t.Errorf("got log %q, want a warning only without cgroups", log.String())
	}
	if hidden {
		return
	}
	cmd := exec.Command("unshare", "--mount", "sh", "-c", `mount -t tmpfs none /sys/fs/cgroup && exec "$@"`, "sh", os.Args[0], "-test.run",
		"^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("without cgroups: %v\n%s", err, out)
	}
}
