package containerd_test

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd"
)

// TestExitStatus: an exit code above 128 counts as a signal only if the signal was sent, or if programs seldom exit
// with that code by themselves.
func TestExitStatus(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	for script, want := range map[string]struct {
		code   int32
		signal string
	}{
		"exit 128":                       {128, ""},
		"exit 130":                       {130, ""},
		"exit 143":                       {143, ""},
		"exit 193":                       {193, ""},
		"exit 255":                       {255, ""},
		"sh -c 'kill -SEGV $$'; exit $?": {-1, "SIGSEGV"},
		"sh -c 'kill -KILL $$'; exit $?": {-1, "SIGKILL"},
	} {
		x := n.session.Run(n.sh(script)).Exited
		if x.GetExitCode() != want.code || x.GetSignal() != want.signal || x.GetNotStarted() {
			t.Errorf("%s: %v, want %v", script, x, want)
		}
	}
}

// TestStop: a program that does not handle its signal exits immediately, although it is its container's PID 1. A program that handles it
// may end in its own way. An execution that is stopped before it begins does not begin.
func TestStop(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	plain, trapping := n.sh("echo ready; while :; do sleep 0.01; done"),
		n.sh("trap 'exit 143' TERM; echo ready; while :; do sleep 0.01; done")
	n.session.Start(plain)
	n.session.Start(trapping)
	for _, start := range []string{plain.GetExecution(), trapping.GetExecution()} {
		n.session.Printed(start, "ready")
		n.session.Stop(start, "", longGrace)
	}
	if x := n.session.Wait(plain.GetExecution()).Exited; x.GetSignal() != "SIGTERM" {
		t.Errorf("unhandled signal: got %v, want SIGTERM", x)
	}
	// If a program exits with the code that a shell reports for a signal, it counts as killed.
	if x := n.session.Wait(trapping.GetExecution()).Exited; x.GetSignal() != "SIGTERM" {
		t.Errorf("handled signal: got %v, want SIGTERM", x)
	}
	early := n.sh("while :; do sleep 1; done")
	n.session.Start(early)
	n.session.Stop(early.GetExecution(), "SIGTERM", 0)
	if x := n.session.Wait(early.GetExecution()).Exited; !x.GetNotStarted() && x.GetSignal() != "SIGKILL" {
		t.Errorf("stopped early: got %v, want not started or SIGKILL", x)
	}
}

// TestCannotStart: if a program cannot be started, the reason uses the job's own words.
func TestCannotStart(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	for command, want := range map[string]string{"/no/such": "no such file", "nosuch": "not found in $PATH", "/etc": "permission denied"} {
		x := n.session.Run(n.start(command)).Exited
		if !x.GetNotStarted() || !strings.HasPrefix(x.GetError(), `exec: "`+command) || !strings.Contains(x.GetError(), want) {
			t.Errorf("%s: got %v, want not started with %q", command, x, want)
		}
	}
	start := n.sh("true")
	start.Handle = "none"
	if x := n.session.Run(start).Exited; !x.GetNotStarted() {
		t.Errorf("without an image: got %v, want not started", x)
	}
}

// TestOrphans: orphans do not fill the limit of processes. 200 of them come and go under a limit of 32, in a
// separate container and in a pooled one. A program may use all of its limit.
func TestOrphans(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	for _, share := range []string{"", "a task"} {
		start := n.sh("i=0; while [ $i -lt 200 ]; do sh -c 'true &' || exit 1; i=$((i+1)); done; exit 5")
		start.Share = share
		wantExit(t, n.session.Run(start), 5)
		// The limit also applies to the threads of runc until it starts the program, so it cannot be much lower.
		start = n.sh("i=1; while [ $i -lt 16 ]; do sleep 1 & i=$((i+1)); done; wait; exit 6")
		start.Share, start.Pids = share, 16
		wantExit(t, n.session.Run(start), 6)
	}
}
