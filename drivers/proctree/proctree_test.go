package proctree_test

import (
	"bufio"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/proctree"
)

// A process that left its group and session is killed too.
func TestKill(t *testing.T) {
	cmd := exec.Command("sh", "-c", `setsid sh -c 'sleep 1000 & echo $$ $!; wait' & wait`)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	var fds []unix.PollFd
	for field := range strings.FieldsSeq(line) {
		pid, err := strconv.Atoi(field)
		if err != nil {
			t.Fatal(err)
		}
		fd, err := unix.PidfdOpen(pid, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(fd)
		fds = append(fds, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	}
	pid := cmd.Process.Pid
	if len(fds) != 2 || len(proctree.Children(pid, pid)) != 1 || slices.Contains(proctree.Children(pid, pid), pid) {
		t.Errorf("got line %q and children %v, want two pids and one child", line, proctree.Children(pid, pid))
	}
	proctree.Kill(pid)
	if err := cmd.Wait(); cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Errorf("first process: got %v, want SIGKILL", err)
	}
	for _, fd := range fds {
		for {
			if _, err := unix.Poll([]unix.PollFd{fd}, -1); err != unix.EINTR {
				break
			}
		}
	}
}
