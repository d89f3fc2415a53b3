package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// commandTimeout bounds one command, which may wait for a whole run.
const commandTimeout = 7 * Timeout

// Result is the outcome of a command.
type Result struct {
	Args           []string
	Stdout, Stderr string
	Code           int // -1 if the command did not start, or was killed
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
}

// Run runs the command with these arguments.
func (c Command) Run(args ...string) Result {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	if c.Binary == "" {
		c.Binary = Binary
	}
	cmd := exec.CommandContext(ctx, c.Binary, args...)
	var stdout, stderr strings.Builder
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), c.Env...), &stdout, &stderr
	if c.Stdin != "" {
		cmd.Stdin = strings.NewReader(c.Stdin)
	}
	if err := cmd.Run(); cmd.ProcessState.ExitCode() < 0 {
		fmt.Fprintln(&stderr, err)
	}
	return Result{Args: args, Stdout: stdout.String(), Stderr: stderr.String(), Code: cmd.ProcessState.ExitCode()}
}

// MustRun is Run for a command that must succeed. It returns stdout.
func (c Command) MustRun(t testing.TB, args ...string) string {
	t.Helper()
	out, err := c.Run(args...).Output()
	if err != nil {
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

// Run runs a command against the agent.
func (a *Agent) Run(args ...string) Result { return Command{Env: a.Env()}.Run(args...) }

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
