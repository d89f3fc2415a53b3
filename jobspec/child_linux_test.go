package jobspec

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func wantTooLong(t *testing.T, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "takes too long") {
		t.Errorf("got %v, want that it takes too long", err)
	}
}

func TestChildComputesForEver(t *testing.T) {
	t.Parallel()
	const billion = "length([for a in range(1000) : length([for b in range(1000) : length(range(1000))])])"
	_, _, err := Parse(t.Context(), source("job \"j\" {\n  count = "+billion+"\n  "+minimalTask+"\n}\n"), Options{Drivers: drivers})
	wantTooLong(t, err)
}

// TestCPULimitBeforeRusage: on a busy machine, the kernel signals the limit before rusage shows that much time. Here the child has
// used almost none: it waits for its request on a pipe that stays empty.
func TestCPULimitBeforeRusage(t *testing.T) {
	t.Parallel()
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	const script = `(while grep -q '^Max cpu time *unlimited' /proc/$$/limits; do sleep 0.01; done; kill -XCPU $$) >/dev/null &
		exec "$0" "$1" <>"$2"`
	ctx, cancel := context.WithTimeout(t.Context(), childTimeout/2) // childTimeout would give the wanted error
	defer cancel()
	_, _, err = Parse(ctx, source("job \"j\" {\n  "+minimalTask+"\n}\n"),
		Options{Drivers: drivers, Exec: []string{"/bin/sh", "-c", script, self, ChildArg, pipe}})
	wantTooLong(t, err)
}
