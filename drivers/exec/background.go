package exec

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxBackgroundPoll bounds the delay until the end of a background process, or a Stop, is noticed.
	maxBackgroundPoll = 50 * time.Millisecond
	// backgroundNoticeDelay is the wait after which the user is told what it is for.
	backgroundNoticeDelay = 5 * time.Second
)

// awaitBackground forwards output after a program has exited, until its pipes are closed and its session is empty. A shell does not
// wait for >(gzip > FILE), and killing that would truncate the file. It returns the signal of a Stop that cut the wait short, or 0.
func (t *slot) awaitBackground(e *execution, c *child) syscall.Signal {
	begin, reported := time.Now(), false
	for interval := time.Millisecond; ; interval = min(2*interval, maxBackgroundPoll) {
		t.poll(e, c, 0)
		if c.pipes == [2]int{-1, -1} && len(t.background(e, c)) == 0 {
			return 0
		}
		if signal := e.stopSignal(); signal != 0 {
			return signal
		}
		if !reported && time.Since(begin) > backgroundNoticeDelay {
			reported = true
			t.sendLog(e, c, true, []byte(backgroundNotice(t.background(e, c))))
		}
		t.poll(e, c, int(interval.Milliseconds()))
	}
}

// background returns processes in the session of a program that has exited. Daemons, such as gpg-agent, have left it.
func (t *slot) background(e *execution, c *child) []int {
	session := c.pid
	if c.foreground {
		session, _ = unix.Getsid(0)
	}
	if t.group != nil {
		if t.group.Alone() {
			return nil
		}
		return slices.DeleteFunc(t.group.Processes(), func(pid int) bool {
			id, err := unix.Getsid(pid)
			return err != nil || id != session || pid == os.Getpid()
		})
	}
	// Exited orphans count once more, because their children may be missing from this list.
	orphans := t.orphans.inSession(session)
	if c.foreground {
		return slices.DeleteFunc(orphans, func(pid int) bool { return !hasEnv(pid, "SHEAF_EXECUTION_ID="+e.start.GetExecution()+"\x00") })
	}
	if len(orphans) > 0 {
		t.orphans.mu.Lock()
		defer t.orphans.mu.Unlock()
		t.orphans.reap()
	}
	return orphans
}

func backgroundNotice(pids []int) string {
	what := "a daemon that has its stdout or stderr open"
	if len(pids) > 0 {
		name, _ := os.ReadFile("/proc/" + strconv.Itoa(pids[0]) + "/comm") // it may be gone
		what = fmt.Sprintf("its background process %d, %q", pids[0], strings.TrimSpace(string(name)))
	}
	return "note: the command has exited, and the task waits for " + what + "\n"
}

// stopSignal returns the signal that a Stop has requested, or 0.
func (e *execution) stopSignal() syscall.Signal {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.signal
}
