package containerd_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/sheaf"
)

// tickScript counts aloud until SIGUSR1, and then exits with 7. If it were started again, it would count from 0.
const tickScript = `trap 'echo bye; exit 7' USR1; i=0; while :; do echo tick $i; i=$((i+1)); sleep 0.01; done`

// tickRange returns the first and last printed number. The numbers must be consecutive.
func tickRange(t *testing.T, stdout string) (first, last int) {
	t.Helper()
	first, last = -1, -1
	lines := strings.Split(stdout, "\n")
	for i, line := range lines {
		data, ok := strings.CutPrefix(line, "tick ")
		if !ok || i == len(lines)-1 {
			continue // the first or last line may be incomplete
		}
		n, err := strconv.Atoi(data)
		if err != nil || first >= 0 && n != last+1 {
			t.Fatalf("got %q after tick %d, %v, want the next tick", line, last, err)
		}
		if first < 0 {
			first = n
		}
		last = n
	}
	return first, last
}

// TestKilledDaemon: containers keep running and printing without the daemon. When it is back, the driver
// reports the exit codes of containers that ended meanwhile, and carries out the starts and stops that were
// waiting.
func TestKilledDaemon(t *testing.T) {
	private, err := containerdtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := private.Stop(); err != nil {
			t.Error(err)
		}
	})
	t.Setenv(containerd.AddressVariable, private.Address)
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	survivor, exiting := n.sh(tickScript), n.sh(`trap 'echo gone; exit 9' USR1; echo ready; while :; do sleep 0.01; done`)
	n.session.Start(survivor)
	n.session.Start(exiting)
	n.session.Printed(survivor.GetExecution(), "tick 3\n")
	n.session.Printed(exiting.GetExecution(), "ready")
	pid := containerPid(t, private, containerID(n, exiting))

	private.Kill()
	if err := syscall.Kill(pid, syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	n.session.Printed(exiting.GetExecution(), "gone")
	_, last := tickRange(t, n.session.Stdout(survivor.GetExecution()))
	n.session.Printed(survivor.GetExecution(), fmt.Sprintf("tick %d\n", last+10))
	n.session.Stop(survivor.GetExecution(), "SIGUSR1", longGrace)
	delayed := n.sh("exit 4")
	n.session.Start(delayed)

	if err := private.Run(); err != nil {
		t.Fatal(err)
	}
	wantExit(t, n.session.Wait(exiting.GetExecution()), 9)
	wantExit(t, n.session.Wait(delayed.GetExecution()), 4)
	r := n.session.Wait(survivor.GetExecution())
	wantExit(t, r, 7)
	if first, _ := tickRange(t, string(r.Stdout)); first != 0 || !strings.HasSuffix(string(r.Stdout), "bye\n") {
		t.Errorf("got stdout %q, want all ticks from 0 and bye", r.Stdout)
	}
}

// TestKilledDriver: another driver process re-attaches to the same containers with their output, even if one has
// ended since. It exits containers that the client does not know.
func TestKilledDriver(t *testing.T) {
	hosted := func() *node {
		n, _ := open(t, drivertest.Hosted(t, containerd.Name, containerd.AddressVariable+"="+daemon.Address), t.TempDir(), busybox(t, ""))
		return n
	}
	n := hosted()
	survivor, ended, unknown := n.sh(tickScript), n.sh(tickScript), n.sh(tickScript)
	var pids []int
	for _, start := range []*driverpb.Start{survivor, ended, unknown} {
		n.session.Start(start)
		n.session.Printed(start.GetExecution(), "tick 3\n")
		pids = append(pids, containerPid(t, daemon, containerID(n, start)))
	}
	host := n.driver.(interface{ Pid() int })
	if err := syscall.Kill(host.Pid(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := n.session.Cancel(); err == nil {
		t.Error("got no error from Execute after its process was killed, want one")
	}
	_, last := tickRange(t, n.session.Stdout(survivor.GetExecution()))
	if err := syscall.Kill(pids[1], syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	await(t, "the end of the second", func() bool { return isDead(pids[1]) })

	known := []*driverpb.Known{{Execution: survivor.GetExecution()}, {Execution: ended.GetExecution(), State: []byte("garbage")},
		{Execution: "never.0.1"}}
	second, running := open(t, drivertest.Hosted(t, containerd.Name, containerd.AddressVariable+"="+daemon.Address), n.stateDir, n.image,
		known...)
	slices.Sort(running)
	if want := []string{survivor.GetExecution(), ended.GetExecution()}; !slices.Equal(running, want) {
		t.Fatalf("running = %q, want %q", running, want)
	}
	if !isDead(pids[2]) {
		t.Error("the unknown container still runs, want it removed")
	}
	wantExit(t, second.session.Wait(ended.GetExecution()), 7)
	second.session.Printed(survivor.GetExecution(), "tick")
	if isDead(pids[0]) {
		t.Error("the known container's process exited, want it running")
	}
	second.session.Stop(survivor.GetExecution(), "SIGUSR1", longGrace)
	r := second.session.Wait(survivor.GetExecution())
	wantExit(t, r, 7)
	if first, to := tickRange(t, string(r.Stdout)); first <= last-1 || to < first {
		t.Errorf("got ticks %d to %d, want them to continue from %d", first, to, last)
	}
}

// TestNoDaemon: without a daemon the driver fails immediately. Recover succeeds if there is nothing to recover,
// and does not report known executions as gone.
func TestNoDaemon(t *testing.T) {
	stale := t.TempDir() + "/stale.sock"
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		err = syscall.Bind(fd, &syscall.SockaddrUnix{Name: stale}) // without a listener
	}
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	for _, address := range []string{t.TempDir() + "/none.sock", stale} {
		t.Setenv(containerd.AddressVariable, address)
		var d drivers.Driver = containerd.New()
		fp, err := d.Fingerprint(t.Context())
		if err != nil || fp.GetHealthy() || !strings.Contains(fp.GetReason(), address) {
			t.Errorf("%s: got fingerprint %v, %v, want unhealthy with the address", address, fp, err)
		}
		if _, err := d.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: t.TempDir(),
			Known: []*driverpb.Known{{Execution: "x.0.1"}}}); sheaf.ClassOf(err) != sheaf.Unavailable {
			t.Errorf("%s: recover with known executions: got %v, want class unavailable", address, err)
		}
		if _, err := d.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: t.TempDir()}); err != nil {
			t.Errorf("%s: recover of nothing = %v", address, err)
		}
		if _, err := d.Prepare(t.Context(),
			&driverpb.PrepareRequest{ConfigJson: config(t, "docker.io/library/x")}); sheaf.ClassOf(err) != sheaf.Unavailable {
			t.Errorf("%s: prepare: got %v, want class unavailable", address, err)
		}
	}
}

// isDead reports whether a process has exited. A zombie counts as ended, unless other threads of it are alive.
func isDead(pid int) bool {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, path := range threads {
		data, readErr := os.ReadFile(path)
		_, rest, _ := strings.Cut(string(data), ") ")
		if readErr == nil && !strings.HasPrefix(rest, "Z") && !strings.HasPrefix(rest, "X") {
			return false
		}
	}
	return err == nil
}
