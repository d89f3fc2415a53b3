package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// Transient is a process of `agent pool join`, without root. It is killed when the test ends.
type Transient struct {
	*Process
	T       testing.TB
	Name    string // of its node; set by WaitReady
	Scratch string // its TMPDIR
}

// JoinToken creates a join token with `agent pool token` and further flags.
func (a *Agent) JoinToken(pool string, flags ...string) string {
	a.T.Helper()
	return a.MustRun(append([]string{"pool", "token", pool}, flags...)...)
}

// Join starts a transient client with a token and further flags, and waits until it is ready.
func Join(t testing.TB, token string, flags ...string) *Transient {
	t.Helper()
	return SpawnTransient(t, func(cmd *exec.Cmd) { cmd.Stdin = strings.NewReader(token) }, append(flags, "-token-file", "-")...).WaitReady()
}

// SpawnTransient starts `agent pool join` without waiting. prepare adjusts the command.
func SpawnTransient(t testing.TB, prepare func(*exec.Cmd), flags ...string) *Transient {
	t.Helper()
	dir := TempDir(t)
	c := &Transient{T: t, Scratch: filepath.Join(dir, "tmp")}
	cmd := exec.Command(Binary, append([]string{"pool", "join"}, flags...)...)
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + c.Scratch, "HOME=" + filepath.Join(dir, "no-home")}
	err := os.Mkdir(c.Scratch, 0o755)
	if err == nil && os.Geteuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		err = os.Chown(c.Scratch, nobody, nobody)
	}
	if err != nil {
		t.Fatal(err)
	}
	logFile := filepath.Join(dir, "log")
	log, err := os.OpenFile(logFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	prepare(cmd)
	if c.Process, err = StartProcess(cmd, logFile); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Kill()
		if t.Failed() {
			t.Logf("log of transient client %s:\n%s", c.Name, c.Tail())
		}
	})
	return c
}

var readyAsNode = regexp.MustCompile(`ready as node (\S+) of pool`)

// WaitReady waits until the client can get work, and returns it.
func (c *Transient) WaitReady() *Transient {
	c.T.Helper()
	var match []string
	WaitFor(c.T, "the transient client is ready", func() bool {
		running := c.Running()
		match = readyAsNode.FindStringSubmatch(c.Log())
		return match != nil || !running
	})
	if match == nil {
		c.T.Fatalf("got %v, want the transient client to be ready", c.State())
	}
	c.Name = match[1]
	return c
}

// WaitExit waits until the client exits, and checks its exit code, that its log contains message, and that it leaves no files.
func (c *Transient) WaitExit(code int, message string) {
	c.T.Helper()
	WaitFor(c.T, "the transient client exits", func() bool { return !c.Running() })
	if got := c.State().ExitCode(); got != code || !strings.Contains(c.Log(), message) {
		c.T.Errorf("got exit code %d and log\n%s\nwant %d and %q", got, c.Log(), code, message)
	}
	if left, err := filepath.Glob(filepath.Join(c.Scratch, "*", "*")); err != nil || len(left) > 0 {
		c.T.Errorf("got %v (%v) in TMPDIR, want nothing", left, err)
	}
}
