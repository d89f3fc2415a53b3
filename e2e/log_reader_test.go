package e2e

import (
	"bufio"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestLogReaderEnds: an agent and its runs survive when the program that reads its log through a pipe ends.
func TestLogReaderEnds(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	a := &agent{t: t, home: t.TempDir(), stderr: &lockedBuffer{}, exited: make(chan struct{})}
	a.cmd = exec.Command(binary, "dev", "-log-level", "debug", "-http-port", freePort(t), "-rpc-port", freePort(t), "-gossip-port",
		freePort(t))
	a.cmd.Stdout, a.cmd.Stderr = w, w
	if err := a.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	w.Close()
	go func() { _ = a.cmd.Wait(); close(a.exited) }()
	t.Cleanup(a.stop)
	for lines := bufio.NewReader(r); a.address == ""; {
		line, err := lines.ReadString('\n')
		if err != nil {
			t.Fatalf("the agent ended before it was ready: %v", err)
		}
		if at, ok := strings.CutPrefix(strings.TrimSpace(line), "ready at "); ok {
			a.address = at
		}
	}
	r.Close()
	for range 3 {
		resp, err := http.Get(a.address + "/v1/nothing")
		if err != nil {
			t.Fatalf("the agent is gone: %v", err)
		}
		resp.Body.Close()
	}
	// A program that writes into a closed pipe is ended by the signal, as in any shell, so the task's `yes` ends.
	if got := a.ok("job", "run", "-q", "-exec", "--", "sh", "-c", "yes | head -n 1"); got == "" {
		t.Error("no run was made")
	}
}
