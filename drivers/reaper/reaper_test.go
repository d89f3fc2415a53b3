package reaper_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/reaper"
)

// write writes the reaper to a file.
func write(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "reaper")
	if err := os.WriteFile(path, reaper.Program(), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// command returns a reaper that runs a command.
func command(path string, candidates []string, args ...string) *exec.Cmd {
	return &exec.Cmd{Path: path, Args: reaper.Args(path, candidates, args, true), Env: []string{"A=1", "B=2"}}
}

func TestReaper(t *testing.T) {
	path := write(t)
	textFile := filepath.Join(t.TempDir(), "text")
	if err := os.WriteFile(textFile, []byte("a text"), 0o755); err != nil {
		t.Fatal(err)
	}
	sh := []string{"/nonexistent/sh", textFile + "/sh", "/bin/sh"}
	for _, c := range []struct {
		candidates     []string
		args           []string
		code           int
		stdout, stderr string
	}{
		{sh, []string{"sh", "-c", "echo $0 $A $B $1 $2; echo err >&2", "x", "y z", ""}, 0, "x 1 2 y z\n", "err\n"},
		{sh, []string{"sh", "-c", "exit 255"}, 255, "", ""},
		{sh, []string{"sh", "-c", "sleep 0.1 & echo early"}, 0, "early\n", ""},
		{sh, []string{"sh", "-c", "kill -TERM $$"}, 143, "", ""},
		{sh, []string{"sh", "-c", "kill -KILL $$"}, 137, "", ""},
		{[]string{textFile}, []string{"text"}, 126, "", "exec text: exec format error\n"},
		{[]string{"/nonexistent/x"}, []string{"x"}, 126, "", "exec x: it cannot be run"},
	} {
		cmd := command(path, c.candidates, c.args...)
		var stdout, stderr bytes.Buffer
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		err := cmd.Run()
		if cmd.ProcessState == nil {
			t.Fatal(err)
		}
		if cmd.ProcessState.ExitCode() != c.code || stdout.String() != c.stdout || !strings.HasPrefix(stderr.String(), c.stderr) {
			t.Errorf("%q: %v, stdout %q, stderr %q; want %d, %q, %q",
				c.args, cmd.ProcessState, stdout.String(), stderr.String(), c.code, c.stdout, c.stderr)
		}
	}
}

// TestSignals: a reaper passes its signals on to its command.
func TestSignals(t *testing.T) {
	cmd := command(write(t), []string{"/bin/sh"}, "sh", "-c", "trap 'exit 7' USR1; echo ready; while :; do sleep 0.01; done")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 16)); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Process.Signal(syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait() // the exit code shows the result
	if code := cmd.ProcessState.ExitCode(); code != 7 {
		t.Errorf("exit code %d, want 7", code)
	}
}

// TestReaperAwaitsBackground: the reaper outlasts a background process, but not a daemon with a session of its own.
func TestReaperAwaitsBackground(t *testing.T) {
	path := write(t)
	for script, want := range map[string]bool{"(sleep 0.2; touch $0) &": true, "setsid sh -c 'sleep 600; touch $0' $0 & sleep 0.5": false} {
		done := filepath.Join(t.TempDir(), "done")
		cmd := command(path, []string{"/bin/sh"}, "sh", "-c", script, done)
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID, // so that it is PID 1
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}}
		err := cmd.Run()
		if _, statErr := os.Stat(done); err != nil || (statErr == nil) != want {
			t.Errorf("%s: got %v and %v, want success and a file: %t", script, err, statErr, want)
		}
	}
}
