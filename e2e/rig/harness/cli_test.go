package harness

import (
	"strings"
	"testing"
	"time"
)

// TestHungCommand: a command that is stopped for its time has no exit code that a test could mistake for the expected one.
func TestHungCommand(t *testing.T) {
	r := Command{Binary: "sh"}.run(200*time.Millisecond, []string{"-c", "trap 'exit 2' QUIT; while :; do sleep 0.01; done"})
	if r.Code != -1 || !strings.Contains(r.Stderr, "still running after 200ms") {
		t.Errorf("got exit code %d and %q, want -1 and the time limit", r.Code, r.Stderr)
	}
}
