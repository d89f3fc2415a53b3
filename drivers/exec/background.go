package exec

import (
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/background"
	"github.com/sheaf-run/agent/drivers/proctree"
	"github.com/sheaf-run/agent/internal/procstat"
)

// maxBackgroundPoll bounds the delay until the end of a background process, or a Stop, is noticed.
const maxBackgroundPoll = 50 * time.Millisecond

// awaitBackground forwards output after a program has exited, until its pipes are closed and its session is empty. A shell does not
// wait for >(gzip > FILE), and killing that would truncate the file. If a Stop or the timeout cuts the wait short, it returns the
// status of a failure.
func (t *slot) awaitBackground(e *execution, c *child) syscall.WaitStatus {
	waiting := background.Begin(e.start.GetBackgroundTimeoutMs(), func(line string) {
		if shell := t.session.driver.shell(); shell != nil && shell.OnBackground != nil {
			shell.OnBackground(line)
		}
		t.sendLog(e, c, true, []byte(line))
	})
	for interval := time.Millisecond; ; interval = min(2*interval, maxBackgroundPoll) {
		t.poll(e, c, 0)
		pids := t.background(e, c)
		if len(pids) == 0 {
			c.session = 0
			if c.pipes == [2]int{-1, -1} {
				return 0
			}
		}
		if signal := e.stopSignal(); signal != 0 {
			return syscall.WaitStatus(signal)
		}
		if waiting.HasExpired(append(pids, 0)[0]) {
			return background.ExitCode << 8
		}
		t.poll(e, c, int(interval.Milliseconds()))
	}
}

// background returns processes in the session of a program that has exited. Daemons, such as gpg-agent, have left it.
func (t *slot) background(e *execution, c *child) []int {
	session := c.session
	if c.foreground {
		session, _ = unix.Getsid(0)
	} else if session == 0 {
		return nil
	}
	if t.group != nil {
		if t.group.Alone() {
			return nil
		}
		// A process that is gone counts once more, because its children may be missing from the list.
		return slices.DeleteFunc(t.group.Processes(), func(pid int) bool {
			id, err := unix.Getsid(pid)
			return err == nil && id != session || pid == os.Getpid()
		})
	}
	return t.orphans.find(session, func(orphan int) []int {
		switch startTime := procstat.Read(orphan).Starttime; {
		case startTime != 0 && startTime < c.since:
			return nil
		case hasSession(orphan, orphan): // it may have forked before it left the session
			return slices.DeleteFunc(proctree.List(orphan), func(pid int) bool {
				return !hasSession(pid, session) || proctree.HasExited(pid)
			})
		case !hasSession(orphan, session):
			return nil
		case c.foreground && hasEnv(orphan, "SHEAF_EXECUTION_ID=") && !hasEnv(orphan, "SHEAF_EXECUTION_ID="+e.start.GetExecution()+"\x00"):
			return nil // one without the variable counts: it may have cleared it, or be in the middle of exec or exit
		}
		return []int{orphan}
	})
}

// stopSignal returns the signal that a Stop has requested, or 0.
func (e *execution) stopSignal() syscall.Signal {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.signal
}
