package exec_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/drivers/plugin"
)

// escapeScript starts processes that escape a process group: by a new group, by a new session, and by a new session
// without an environment. Each has a child of its own. When all run, it prints their pids.
const escapeScript = `for by in "timeout 999" setsid "env -i PATH=$PATH setsid"; do
  $by sh -c 'sleep 1000 & echo $$ $! >> ids; wait' &
done
until [ "$(cat ids 2>/dev/null | wc -w)" = 6 ]; do sleep 0.01; done
cat ids; echo ready; `

// Processes of an attempt that was killed at its timeout must not keep running during the next attempt.
func TestOrphansExitWithExecution(t *testing.T) {
	s := open(t)
	const others = "r.1.1"
	s.Start(shell(t, others, escapeScript+"sleep 1000"))
	left := waitForPids(t, s, others)
	for i, end := range []string{"exit 3", "kill -9 $$", "sleep 1000"} {
		id := fmt.Sprintf("r.0.%d", i+1)
		s.Start(shell(t, id, escapeScript+end))
		defaults := waitForPids(t, s, id)
		s.Stop(id, "SIGKILL", 0)
		s.Wait(id)
		for _, pid := range defaults {
			waitGone(t, pid)
		}
	}
	for _, pid := range left {
		if err := syscall.Kill(pid, 0); err != nil {
			t.Errorf("process %d of an execution that runs: %v", pid, err)
		}
	}
	s.Stop(others, "SIGTERM", time.Minute)
	s.Wait(others)
	for _, pid := range left {
		waitGone(t, pid)
	}
}

// waitForPids waits until a program is ready, and returns the pids that it has printed.
func waitForPids(t *testing.T, s *drivertest.Session, id string) []int {
	t.Helper()
	s.Printed(id, "ready")
	numbers, _, _ := strings.Cut(s.Stdout(id), "ready")
	return pids(t, numbers)
}

// Orphans are reaped while the program is still running.
func TestOrphansAreReaped(t *testing.T) {
	if os.Geteuid() == 0 {
		return // init reaps them
	}
	s := open(t)
	s.Start(shell(t, "r.0.1", `for i in 1 2 3 4 5; do sh -c 'setsid sh -c "echo \$\$ >> ids" &'; done
until [ "$(cat ids 2>/dev/null | wc -w)" = 5 ]; do sleep 0.01; done; cat ids; echo ready; sleep 1000`))
	for _, pid := range waitForPids(t, s, "r.0.1") {
		for deadline := time.Now().Add(time.Minute); syscall.Kill(pid, 0) == nil; time.Sleep(time.Millisecond) { // polls another process
			if time.Now().After(deadline) {
				t.Fatalf("process %d still exists, want it reaped", pid)
			}
		}
	}
}

// The next driver terminates the leftover processes of a killed driver's programs.
func TestOrphansOfKilledDriver(t *testing.T) {
	state := t.TempDir()
	first := drivertest.Hosted(t, "exec")
	recoverAt(t, first, state)
	s := drivertest.Open(t, first)
	s.Start(shell(t, "r.0.1", escapeScript+"wait"))
	left := waitForPids(t, s, "r.0.1")
	if err := syscall.Kill(first.Pid(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	_ = s.Cancel() // its process has exited
	recoverAt(t, drivertest.Hosted(t, "exec"), state)
	for _, pid := range left {
		waitGone(t, pid)
	}
}

// After kill -9 of an agent with a temporary data directory, its tasks' files and children stayed forever.
func TestOrphansOfOtherStateDirectory(t *testing.T) {
	tmp := t.TempDir()
	start := func(state string) (*plugin.Host, *drivertest.Session, []int) {
		h := drivertest.Hosted(t, "exec", "TMPDIR="+tmp)
		recoverAt(t, h, state)
		s := drivertest.Open(t, h)
		s.Start(shell(t, "r.0.1", escapeScript+"wait"))
		return h, s, waitForPids(t, s, "r.0.1")
	}
	_, _, running := start(t.TempDir())
	// Not the driver's: a similar name, and a root that is not locked yet.
	for name, mode := range map[string]os.FileMode{"sheaf-exec-mine": 0o711, "sheaf-exec-1": 0o700} {
		if err := os.Mkdir(filepath.Join(tmp, name), mode); err != nil {
			t.Fatal(err)
		}
	}
	want, _ := filepath.Glob(tmp + "/sheaf-exec-*")
	for _, stateDeleted := range []bool{false, true} {
		state := t.TempDir()
		killed, s, orphans := start(state)
		pid := killed.Pid()
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		_ = s.Cancel()                    // its process has exited
		for syscall.Kill(pid, 0) == nil { // the lock is held until its last thread is gone
			time.Sleep(time.Millisecond)
		}
		if stateDeleted {
			if err := os.RemoveAll(state); err != nil {
				t.Fatal(err)
			}
		}
		recoverAt(t, drivertest.Hosted(t, "exec", "TMPDIR="+tmp), t.TempDir())
		for _, pid := range orphans {
			waitGone(t, pid)
		}
		if got, _ := filepath.Glob(tmp + "/sheaf-exec-*"); !slices.Equal(got, want) {
			t.Errorf("state deleted %t: got %q, want %q", stateDeleted, got, want)
		}
	}
	for _, pid := range running {
		if err := syscall.Kill(pid, 0); err != nil {
			t.Errorf("process %d of a live driver: got %v, want it running", pid, err)
		}
	}
}
