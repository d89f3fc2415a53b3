package pools

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestKilledClientLeavesNoChildren(t *testing.T) {
	s := startSite(t)
	config, pidFile := filepath.Join(s.home, "client.hcl"), filepath.Join(s.home, "pid")
	harness.WriteFile(t, config, `client { class = "killed" }`)
	node := harness.SpawnTransient(t, func(cmd *exec.Cmd) {
		cmd.Stdin, cmd.Env = strings.NewReader(s.agent.JoinToken("killed")), s.env
	}, "-token-file", "-", "-config", config).WaitReady()
	s.submit("parent", "killed", 1, "sleep 120 & echo $! > "+pidFile+"; wait")
	alive := func() bool {
		pid, _ := os.ReadFile(pidFile)
		cmdline, _ := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/cmdline")
		return strings.HasPrefix(string(cmdline), "sleep")
	}
	harness.WaitFor(t, "the task has a child", alive)
	if err := syscall.Kill(node.PID(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "the child is gone", func() bool { return !alive() })
}
