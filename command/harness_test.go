package command

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/goleak"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/drivers/builtin"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/internal/testkit/leaktest"
	"github.com/sheaf-run/agent/jobspec"
)

// TestMain lets the test binary also run as a driver plugin and as the jobspec parser, like the agent's, and checks
// that the tests leave nothing running.
func TestMain(m *testing.M) {
	if jobspec.IsChild(os.Args) {
		os.Exit(jobspec.ChildMain(os.Args, os.Stdin, os.Stdout))
	}
	if handled, code := builtin.PluginMain(os.Args[1:]); handled {
		os.Exit(code)
	}
	if os.Getenv("SHEAF_DETACHED") != "" { // `agent run -detach` starts this binary again, which must not repeat the tests
		os.Exit(Main("", os.Args))
	}
	state, err := os.MkdirTemp("", "state-") // of local runs
	if err == nil {
		err = os.Setenv("XDG_STATE_HOME", state)
	}
	if err != nil {
		panic(err)
	}
	// memberlist's last probe over TCP outlives Shutdown.
	code := leaktest.Run(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
	_ = os.RemoveAll(state) // it only takes space
	os.Exit(code)
}

// startDev runs `agent dev` with these flags until the test ends, and points the environment at it.
func startDev(t *testing.T, flags ...string) {
	t.Helper()
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	t.Setenv("SHEAF_ADDR",
		startAgent(t,
			append([]string{"dev", "-http-port", "0", "-rpc-port", "0", "-gossip-port", "0", "-log-level", "error"}, flags...)...))
}

// startAgent runs an agent with this command line until the test ends, and returns its address.
func startAgent(t *testing.T, args ...string) string {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	stderr, stderrWriter := io.Pipe()
	root, _ := newRoot(strings.NewReader(""), io.Discard, stderrWriter, args...)
	done := make(chan error, 1)
	go func() {
		done <- root.ExecuteContext(ctx)
		stderrWriter.Close()
	}()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Errorf("agent %s: got %v, want a clean exit", args[0], err)
		}
	})
	lines := bufio.NewScanner(stderr)
	for lines.Scan() {
		if address, ok := strings.CutPrefix(lines.Text(), "ready at "); ok {
			go io.Copy(io.Discard, stderr)
			return address
		}
	}
	inconclusive.Fatalf(t, "agent %s never became ready", args[0])
	return ""
}

// newRoot returns the root command for a command line, with these streams.
func newRoot(stdin io.Reader, stdout, stderr io.Writer, args ...string) (*cobra.Command, *output.UI) {
	ui := &output.UI{Stdin: stdin, Stdout: stdout, Stderr: stderr}
	root := rootCommand(newEnv("test", ui))
	setArgs(root, ui, args)
	return root, ui
}

// commandTree returns the root command, for tests that inspect commands without running them.
func commandTree() *cobra.Command { return rootCommand(newEnv("test", &output.UI{})) }

// cliResult is the outcome of a command line.
type cliResult struct {
	out, err string
	code     int
}

// runCLI runs a command line as Main does.
func runCLI(ctx context.Context, args ...string) cliResult {
	return runCLIWithInput(ctx, strings.NewReader(""), args...)
}

func runCLIWithInput(ctx context.Context, stdin io.Reader, args ...string) cliResult {
	var stdout, stderr lockedBuffer
	root, ui := newRoot(stdin, &stdout, &stderr, args...)
	code := report(ui, root.ExecuteContext(ctx))
	return cliResult{stdout.buf.String(), stderr.buf.String(), code}
}

// runCLIWithStdout returns only the exit code.
func runCLIWithStdout(stdout io.Writer, args ...string) int {
	root, _ := newRoot(strings.NewReader(""), stdout, io.Discard, args...)
	return exit.Code(root.ExecuteContext(context.Background()))
}

// execute runs a command line, and returns its error instead of printing it.
func execute(t *testing.T, args ...string) (stdout string, code int, err error) {
	var out bytes.Buffer
	root, _ := newRoot(strings.NewReader(""), &out, io.Discard, args...)
	err = root.ExecuteContext(t.Context())
	return out.String(), exit.Code(err), err
}

// diagnostics returns the warnings and the error of a command, without the progress before them.
func (r cliResult) diagnostics() string {
	if match := regexp.MustCompile(`(?m)^(warning|error): `).FindStringIndex(r.err); match != nil {
		return r.err[match[0]:]
	}
	return ""
}

// lockedBuffer takes the progress and the output of tasks, which two goroutines write.
type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

// wantExit runs a command line, and fails unless it ends with this code and prints this text on stderr.
func wantExit(t *testing.T, code int, text string, args ...string) {
	t.Helper()
	if got := runCLI(t.Context(), args...); got.code != code || !strings.Contains(got.err, text) {
		t.Errorf("%q: got exit code %d and %q, want %d and %q", args, got.code, got.err, code, text)
	}
}

// wantContent fails unless a file has this content.
func wantContent(t *testing.T, file, want string) {
	t.Helper()
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("%s: got %q, %v; want %q", file, got, err, want)
	}
}

// wantOutput runs a command, which must succeed and print want on stdout or stderr.
func wantOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	if got := runCLI(t.Context(), args...); got.code != 0 || !strings.Contains(got.out+got.err, want) {
		t.Fatalf("%v: got %+v, want %q", args, got, want)
	}
}

// awaitOutput repeats a command until it prints want.
func awaitOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	poll, deadline := time.NewTicker(50*time.Millisecond), time.Now().Add(time.Minute)
	defer poll.Stop()
	for got := runCLI(t.Context(), args...); !strings.Contains(got.out, want); got = runCLI(t.Context(), args...) {
		if now := <-poll.C; now.After(deadline) {
			t.Fatalf("%v: got %+v, want %q", args, got, want)
		}
	}
}

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}
