package nodes

import (
	"bufio"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestLogReaderEnds: an agent and its runs survive when the program that reads its log through a pipe ends.
func TestLogReaderEnds(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	a := harness.NewDev(t, "-log-level", "debug")
	a.Prepare = func(cmd *exec.Cmd) { cmd.Stdout, cmd.Stderr = w, w }
	a.Spawn()
	w.Close()
	for lines := bufio.NewScanner(r); !strings.HasPrefix(lines.Text(), "ready at "); {
		if !lines.Scan() {
			t.Fatalf("the agent exited before it was ready: %v", lines.Err())
		}
	}
	r.Close()
	for range 3 {
		resp, err := http.Get(a.Address + "/v1/nothing")
		if err != nil {
			t.Fatalf("the agent is gone: %v", err)
		}
		resp.Body.Close()
	}
	// A program that writes into a closed pipe is ended by the signal, as in any shell, so the task's `yes` ends.
	id := a.MustRun("job", "run", "-q", "-exec", "--", "sh", "-c", "{ yes; echo status $? >&2; } | head -n 1")
	if got := a.MustRun("job", "logs", "-stderr", strings.TrimSpace(id)); !strings.Contains(got, "status 141") {
		t.Errorf("got %q, want the status 141 of SIGPIPE", got)
	}
}
