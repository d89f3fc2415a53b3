package drivertest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers"
)

// testBackpressure lets a task print endlessly without acknowledgements. Its unacknowledged output must stay bounded,
// others must run on, and stopping it must not need an acknowledgement.
func testBackpressure(t *testing.T, b *fixture) {
	start := b.start(t, "endless")
	b.session.start(start, true)
	id := start.GetExecution()
	b.session.waitUntil(id, "has filled half of its window", func(r *executionState) bool { return r.bytes >= drivers.MaxUnacknowledged/2 })
	seen := func() (n int64) {
		b.session.mu.Lock()
		defer b.session.mu.Unlock()
		return b.session.runs[id].bytes
	}
	for range 5 {
		wantExit(t, b.session.Run(b.start(t, "exit", "0")), 0)
	}
	if n := seen(); n > drivers.MaxUnacknowledged {
		t.Errorf("%d bytes came unacknowledged, at most %d may", n, drivers.MaxUnacknowledged)
	}
	n := seen()
	b.session.send(flowCommand(id, n))
	b.session.waitUntil(id, "prints on after an acknowledgement", func(r *executionState) bool { return r.bytes > n })
	b.session.Stop(id, "SIGKILL", 0)
	if x := b.session.Wait(id).Exited; x.GetSignal() == "" && x.GetExitCode() == 0 {
		t.Errorf("exited = %v, want an end by a signal", x)
	}
}

func testStopBusyLoop(t *testing.T, b *fixture) {
	start := b.start(t, "spin")
	b.session.Start(start)
	b.session.Printed(start.GetExecution(), "ready")
	wantExit(t, b.session.Run(b.start(t, "exit", "4")), 4)
	b.session.Stop(start.GetExecution(), "", 10*time.Millisecond)
	b.session.Stop(start.GetExecution(), "", 10*time.Millisecond) // a second stop changes nothing
	if x := b.session.Wait(start.GetExecution()).Exited; x.GetSignal() == "" || x.GetNotStarted() {
		t.Errorf("exited = %v, want an end by a signal", x)
	}
}

// testKilled expects the exit code that a shell would report for a killed task. It expects the same code from a
// task that exits with this code by itself, like a shell whose last command was killed.
func testKilled(t *testing.T, b *fixture) {
	start := b.start(t, "sleep", "3600")
	b.session.Start(start)
	b.session.Stop(start.GetExecution(), "SIGKILL", 0)
	if x := b.session.Wait(start.GetExecution()).Exited; !x.GetNotStarted() && (x.GetSignal() != "SIGKILL" || x.GetExitCode() != 137) {
		t.Errorf("exited = %v, want SIGKILL and exit code 137", x)
	}
	for _, code := range []int32{137, 139, 143} {
		if x := b.session.Run(b.start(t, "exit", fmt.Sprint(code))).Exited; x.GetExitCode() != code {
			t.Errorf("exited = %v, want exit code %d", x, code)
		}
	}
}

func testCrash(t *testing.T, b *fixture) {
	if x := b.session.Run(b.start(t, "crash")).Exited; x.GetSignal() != "SIGSEGV" || x.GetExitCode() != 139 {
		t.Errorf("exited = %v, want SIGSEGV and exit code 139", x)
	}
}

func testCatchSignal(t *testing.T, b *fixture) {
	start := b.start(t, "catch")
	b.session.Start(start)
	b.session.Printed(start.GetExecution(), "ready")
	b.session.Stop(start.GetExecution(), "SIGUSR1", waitTimeout)
	r := b.session.Wait(start.GetExecution())
	wantExit(t, r, 5)
	wantOut(t, r, "ready\ncaught user defined signal 1\n")
}

func testIgnoreSignal(t *testing.T, b *fixture) {
	start := b.start(t, "ignore")
	b.session.Start(start)
	b.session.Printed(start.GetExecution(), "ready")
	b.session.Stop(start.GetExecution(), "SIGTERM", 50*time.Millisecond)
	if x := b.session.Wait(start.GetExecution()).Exited; x.GetSignal() != "SIGKILL" {
		t.Errorf("exited = %v, want SIGKILL", x)
	}
}

// testOrphans leaves a process behind that holds stdout open. The execution must end nevertheless.
func testOrphans(t *testing.T, b *fixture) {
	r := b.succeed(t, b.start(t, "orphan"))
	if !strings.Contains(string(r.Stdout), "pid ") {
		t.Errorf("stdout = %q, want the pid of what is left behind", r.Stdout)
	}
}

func testMemoryLimit(t *testing.T, b *fixture) {
	next := startNeighbor(t, b)
	r := b.session.Run(b.start(t, "grow", fmt.Sprint(b.Memory>>20*4)))
	if x := r.Exited; !x.GetOutOfMemory() || x.GetExitCode() == 0 && x.GetSignal() == "" {
		t.Errorf("exited = %v, want out of memory; stdout %q stderr %q", x, truncate(r.Stdout), truncate(r.Stderr))
	}
	wantNeighborAlive(t, b, next)
}

// testChildOOMKill: a script may exit with 0 although the memory limit killed a step of its pipeline.
func testChildOOMKill(t *testing.T, b *fixture) {
	r := b.session.Run(b.start(t, "spill", fmt.Sprint(b.Memory>>20*4)))
	if x := r.Exited; !x.GetOutOfMemory() || x.GetExitCode() != 0 || x.GetSignal() != "" {
		t.Errorf("exited = %v, want out of memory and exit code 0; stdout %q stderr %q", x, truncate(r.Stdout), truncate(r.Stderr))
	}
	wantExit(t, b.session.Run(b.start(t, "exit", "0")), 0)
}

// testWaitForKilledChild: Python's multiprocessing waits forever for a process that the kernel has killed.
func testWaitForKilledChild(t *testing.T, b *fixture) {
	fp, err := b.driver.Fingerprint(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if fp.GetAttributes()["driver."+fp.GetName()+".samples"] == "" { // earlier plugins need not notice it
		return
	}
	if x := b.session.Run(b.start(t, "spill", fmt.Sprint(b.Memory>>20*4), "wait")).Exited; !x.GetOutOfMemory() {
		t.Errorf("exited = %v, want out of memory", x)
	}
}

func testPidsLimit(t *testing.T, b *fixture) {
	next := startNeighbor(t, b)
	r := b.session.Run(b.start(t, "fork", fmt.Sprint(2*defaultPids)))
	if x := r.Exited; !x.GetOutOfPids() || x.GetExitCode() == 0 && x.GetSignal() == "" {
		t.Errorf("exited = %v, want out of pids; stdout %q stderr %q", x, truncate(r.Stdout), truncate(r.Stderr))
	}
	wantNeighborAlive(t, b, next)
}

// startNeighbor starts a task that runs until it is stopped, alongside another that exceeds a limit.
func startNeighbor(t *testing.T, b *fixture) (id string) {
	t.Helper()
	start := b.start(t, "sleep", "3600")
	if b.Can.Signals {
		start = b.start(t, "catch")
	}
	b.session.Start(start)
	b.session.Printed(start.GetExecution(), "ready")
	return start.GetExecution()
}

// wantNeighborAlive expects the neighbor to be still running, and a task within the same limits to succeed.
func wantNeighborAlive(t *testing.T, b *fixture, neighbor string) {
	t.Helper()
	wantExit(t, b.session.Run(b.start(t, "exit", "0")), 0)
	if x := b.session.exited(neighbor); x != nil {
		t.Fatalf("the neighbour exited = %v before it was stopped", x)
	}
	if !b.Can.Signals {
		b.session.Stop(neighbor, "SIGKILL", 0)
		x := b.session.Wait(neighbor).Exited
		if x.GetSignal() != "SIGKILL" || x.GetOutOfMemory() || x.GetOutOfPids() || x.GetNotStarted() {
			t.Errorf("the neighbour exited = %v, want SIGKILL by its own Stop", x)
		}
		return
	}
	b.session.Stop(neighbor, "SIGTERM", waitTimeout)
	wantExit(t, b.session.Wait(neighbor), 5)
}

func testUsage(t *testing.T, b *fixture) {
	const mib = 24
	b = open(t, b.Subject, t.TempDir()) // the first task must not follow those of other checks, whose peak may hide its own
	first := b.succeed(t, b.start(t, "exit", "0")).Exited
	x := b.succeed(t, b.start(t, "grow", fmt.Sprint(mib))).Exited
	if got := x.GetPeakMemoryBytes(); got < mib<<20 || got > b.Memory*2 {
		t.Errorf("peak memory = %d, want at least %d and about its limit of %d at most", got, mib<<20, b.Memory)
	}
	// Some kernels cannot reset a cgroup's peak, so a lower one may be unknown.
	if got := b.succeed(t, b.start(t, "exit", "0")).Exited.GetPeakMemoryBytes(); got < 0 || got >= x.GetPeakMemoryBytes() {
		t.Errorf("peak memory of a small task after a large one = %d, want below %d", got, x.GetPeakMemoryBytes())
	}
	if got := first.GetPeakMemoryBytes(); got <= 0 || got >= x.GetPeakMemoryBytes() {
		t.Errorf("peak memory of a small task = %d, want above 0 and below %d", got, x.GetPeakMemoryBytes())
	}
	spin := b.start(t, "spin")
	b.session.Start(spin)
	b.session.Printed(spin.GetExecution(), "ready")
	b.succeed(t, b.start(t, "lines", "20000")) // takes a while
	b.session.Stop(spin.GetExecution(), "", 0)
	if x := b.session.Wait(spin.GetExecution()).Exited; x.GetCpuMs() <= 0 {
		t.Errorf("got %d ms of CPU time for a busy loop, want more than 0", x.GetCpuMs())
	}
}
