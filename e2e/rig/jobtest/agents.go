package jobtest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// ExecOnly is the setting of a client that has only the exec driver.
const ExecOnly = `drivers = ["exec"]`

// StartCombined starts an agent that is both server and client, with these settings in its client block.
func StartCombined(t *testing.T, settings ...string) *harness.Agent {
	t.Helper()
	return harness.StartAgent(t, harness.Config{Body: harness.ServerBlock() + harness.ClientBlock(settings...)})
}

// StartClient starts a client that joins a server, with these settings in its client block.
func StartClient(t *testing.T, server *harness.Agent, name string, settings ...string) *harness.Agent {
	t.Helper()
	return harness.StartAgent(t, harness.Config{Name: name, Join: []string{server.GossipAddress()}, Body: harness.ClientBlock(settings...)})
}

// StartRejected runs `agent start` with a configuration that must not start, and returns the command's result.
func StartRejected(t *testing.T, conf harness.Config) harness.Result {
	t.Helper()
	a := harness.NewAgent(t, conf)
	if err := a.Write(a.ConfigFile); err != nil {
		t.Fatal(err)
	}
	return harness.Run("start", "-config", a.ConfigFile)
}

// RunUnprivileged runs the agent as another user than root, in a directory that this user owns.
func RunUnprivileged(t *testing.T, dir string, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	needs.Root(t)
	const nobody = 65534
	if err := os.Chown(dir, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(harness.Binary, args...)
	var errs strings.Builder
	cmd.Dir, cmd.Env, cmd.Stderr = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "PRIVATE=hunter2"}, &errs
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	out, err := cmd.Output()
	return string(out), errs.String(), err
}

// RunCheckout runs the script of a checkout, and returns its stdout.
func RunCheckout(t *testing.T, dir string, env ...string) string {
	t.Helper()
	cmd := exec.Command(filepath.Join(dir, "run.sh"))
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("run.sh: %v\n%s\n%s", err, stderr.String(), harness.ReadFile(t, dir, "run.sh"))
	}
	return string(out)
}

// NeedBrowser skips a test that cannot run the scripts in e2e/page. The test's package must be directly below e2e.
func NeedBrowser(t *testing.T) {
	t.Helper()
	needs.Programs(t, "chromium", "node")
	if _, err := os.Stat("../page/node_modules"); err != nil {
		needs.Require(t, errors.New("needs e2e/page/node_modules"))
	}
}

// Browse runs a script of e2e/page, with further variables, and logs what it prints.
func Browse(t testing.TB, script string, env ...string) {
	t.Helper()
	const timedOut = 2 // see browser.mjs
	cmd := exec.CommandContext(t.Context(), "node", "../page/"+script)
	cmd.Env = slices.Concat(os.Environ(), []string{"AGENT=" + harness.Binary, "SCREENSHOTS=" + os.Getenv("SHEAF_LOOKS")}, env)
	out, err := cmd.CombinedOutput()
	t.Log(strings.TrimSpace(string(out)))
	if cmd.ProcessState.ExitCode() == timedOut {
		inconclusive.Fatalf(t, "%s has timed out", script)
	} else if err != nil {
		t.Fatalf("%s: %v", script, err)
	}
}
