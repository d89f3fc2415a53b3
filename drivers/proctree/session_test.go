package proctree_test

import (
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/proctree"
)

// A process forked and left its session during the search. Its child was missed, and killed while it wrote a result.
func TestFindInSession(t *testing.T) {
	start := func(isLeader bool) int {
		cmd := exec.Command("sleep", "1000")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: isLeader}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
		return cmd.Process.Pid
	}
	session, _ := unix.Getsid(0)
	daemon, member, zombie := start(true), start(false), start(false)
	if err := syscall.Kill(zombie, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := unix.Waitid(unix.P_PID, zombie, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		first, later []int
		want         int
	}{
		"nothing":                    {},
		"a member":                   {first: []int{daemon, member}, want: member},
		"only a daemon and a zombie": {first: []int{daemon, zombie}, later: []int{daemon, zombie}},
		"forked before it left":      {first: []int{daemon}, later: []int{daemon, member}, want: member},
		"forked before it exited":    {first: []int{zombie}, later: []int{zombie, member}, want: member},
	} {
		next := c.first
		got := proctree.FindInSession(session, func() (list []int) {
			list, next = next, c.later
			return list
		})
		if got != c.want {
			t.Errorf("%s: got process %d, want %d", name, got, c.want)
		}
	}
}
