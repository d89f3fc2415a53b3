package exec

import (
	"os"
	osexec "os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/proctree"
)

// No execution ended while others kept leaving orphans, and their zombies used up the machine's pids.
func TestOrphansOfOthersDoNotProlongASearch(t *testing.T) {
	if os.Geteuid() == 0 {
		return // root has cgroups; TestUnprivileged runs this test
	}
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	zombie := leaveOrphan(t)
	if err := syscall.Kill(zombie, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	for !proctree.HasExited(zombie) {
		time.Sleep(time.Millisecond) // polls another process: waiting for it would reap it
	}
	running := []int{leaveOrphan(t)}
	const emptySession, limit = -1, 20
	new(orphanReaper).find(emptySession, func(orphan int) int {
		if slices.Contains(running, orphan) && len(running) < limit {
			running = append(running, leaveOrphan(t))
		}
		return 0
	})
	if len(running) == limit {
		t.Error("the search went on for as long as other sessions left orphans")
	}
	if syscall.Kill(zombie, 0) == nil {
		t.Error("the search has left a zombie")
	}
	for _, pid := range running {
		_ = syscall.Kill(pid, syscall.SIGKILL)
		_, _ = syscall.Wait4(pid, nil, 0, nil) // a driver of another test may reap it first
	}
}

// leaveOrphan starts a process whose parent, the leader of a new session, has exited.
func leaveOrphan(t *testing.T) int {
	t.Helper()
	var out strings.Builder
	cmd := osexec.Command("sh", "-c", "sleep 1000 >/dev/null & echo $!")
	cmd.Stdout, cmd.SysProcAttr = &out, &syscall.SysProcAttr{Setsid: true}
	wait, err := proctree.StartHelper(cmd)
	if err != nil {
		t.Fatal(err)
	}
	if err := wait(); err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(out.String()))
	if err != nil {
		t.Fatal(err)
	}
	return pid
}
