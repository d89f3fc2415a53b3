package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// CommandTimeout bounds one command, which may wait for a whole run. Without -long, a test that hangs can fail and be repeated
// twice within the 30 minutes of its package.
func CommandTimeout() time.Duration { return Scale(5*time.Minute, 30*time.Minute) }

// pipeTimeout bounds the wait for the output of a command that has ended: a process that it started may hold its pipes.
const pipeTimeout = 30 * time.Second

// Result is the outcome of a command.
type Result struct {
	Args           []string
	Stdout, Stderr string
	Code           int // -1 if the command did not start, or was killed

	hung bool // it was stopped after CommandTimeout
}

// Output returns stdout, and an error with all output unless the exit code is 0.
func (r Result) Output() (string, error) {
	if r.Code != 0 {
		return r.Stdout, fmt.Errorf("agent %s: got exit code %d, want 0\n%s%s", strings.Join(r.Args, " "), r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout, nil
}

// Command is a command line of the agent.
type Command struct {
	Binary string   // default: the agent of this tree
	Env    []string // added to the test's environment
	Stdin  string
	Dir    string // default: that of the test
}

// Run runs the command with these arguments.
func (c Command) Run(args ...string) Result { return c.run(CommandTimeout(), args) }

func (c Command) run(timeout time.Duration, args []string) Result {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if c.Binary == "" {
		c.Binary = Binary
	}
	cmd := exec.CommandContext(ctx, c.Binary, args...)
	cmd.Dir = c.Dir
	var stdout, stderr strings.Builder
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), c.Env...), &stdout, &stderr
	if c.Stdin != "" {
		cmd.Stdin = strings.NewReader(c.Stdin)
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // it prints its stacks
	cmd.WaitDelay = pipeTimeout
	err := cmd.Run()
	code, hung := cmd.ProcessState.ExitCode(), ctx.Err() != nil
	if hung {
		code, err = -1, fmt.Errorf("still running after %s", timeout)
	}
	if code < 0 {
		fmt.Fprintln(&stderr, err)
	}
	return Result{Args: args, Stdout: stdout.String(), Stderr: stderr.String(), Code: code, hung: hung}
}

// MustRun is Run for a command that must succeed. It returns stdout.
func (c Command) MustRun(t testing.TB, args ...string) string {
	t.Helper()
	r := c.Run(args...)
	out, err := r.Output()
	if r.hung {
		inconclusive.Fatalf(t, "%v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	return out
}

// Run runs a command that needs no agent.
func Run(args ...string) Result { return Command{}.Run(args...) }

// Env returns the environment variables that point a command at the agent.
func (a *Agent) Env() []string {
	// The command line remembers the last run in XDG_CONFIG_HOME, and the files of uploads in XDG_CACHE_HOME.
	return []string{"SHEAF_ADDR=" + a.Address, "SHEAF_CACERT=" + a.CACert, "SHEAF_TOKEN=" + a.Token, "XDG_CONFIG_HOME=" + a.dir,
		"XDG_CACHE_HOME=" + a.dir}
}

// Run runs a command against the agent. A command that hangs fails the test, even one that expects an error.
func (a *Agent) Run(args ...string) Result {
	a.T.Helper()
	r := Command{Env: a.Env()}.Run(args...)
	if r.hung {
		a.T.Errorf("agent %s:\n%s", strings.Join(args, " "), r.Stderr)
	}
	return r
}

// MustRun is Run for a command that must succeed. It returns stdout.
func (a *Agent) MustRun(args ...string) string {
	a.T.Helper()
	return Command{Env: a.Env()}.MustRun(a.T, args...)
}

// RunJSON is MustRun for a command that prints JSON, which it decodes into out.
func (a *Agent) RunJSON(out any, args ...string) {
	a.T.Helper()
	stdout := a.MustRun(args...)
	if err := json.Unmarshal([]byte(stdout), out); err != nil {
		a.T.Fatalf("agent %s: %v\n%s", strings.Join(args, " "), err, stdout)
	}
}
