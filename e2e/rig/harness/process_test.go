package harness

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func startScript(t *testing.T, logFile, script string) *Process {
	t.Helper()
	p, err := StartProcess(exec.Command("sh", "-c", script), logFile)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

// TestWaitReady: a restarted agent shares its log file with its predecessor, whose ready line must not count.
func TestWaitReady(t *testing.T) {
	logFile := filepath.Join(t.TempDir(), "log")
	first := startScript(t, logFile, `echo starting; printf 'ready '; sleep 0.05; echo at http://first; exec sleep 600`)
	if got, err := first.WaitReady(t.Context()); got != "http://first" || err != nil {
		t.Errorf("got %q, %v, want http://first", got, err)
	}
	if err := first.Stop(); err != nil || first.Running() {
		t.Errorf("got %v and Running() = %v, want a stopped process", err, first.Running())
	}
	second := startScript(t, logFile, `echo bad configuration >&2; exit 2`)
	if got, err := second.WaitReady(t.Context()); err == nil || !strings.Contains(err.Error(), "bad configuration") {
		t.Errorf("got %q, %v, want an error with the log", got, err)
	}
	if got, want := second.Log(), "bad configuration\n"; got != want {
		t.Errorf("got log %q, want %q", got, want)
	}
}
