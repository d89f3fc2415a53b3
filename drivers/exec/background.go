package exec

import (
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
		pid := t.background(e, c)
		if pid == 0 {
			c.session = 0
			if c.pipes == [2]int{-1, -1} {
				return 0
			}
		}
		if signal := e.stopSignal(); signal != 0 {
			return syscall.WaitStatus(signal)
		}
		if waiting.HasExpired(pid) {
			return background.ExitCode << 8
		}
		t.poll(e, c, int(interval.Milliseconds()))
	}
}

// background returns a process in the session of a program that has exited, or 0. Daemons, such as gpg-agent, have left it.
func (t *slot) background(e *execution, c *child) int {
	session := c.session
	if c.foreground {
		session, _ = unix.Getsid(0)
	} else if session == 0 {
		return 0
	}
	if t.group != nil {
		if t.group.Alone() {
			return 0
		}
		return proctree.FindInSession(session, t.group.Processes)
	}
	return t.orphans.find(session, func(orphan int) int {
		if startTime := procstat.Read(orphan).Starttime; startTime != 0 && startTime < c.since {
			return 0
		}
		switch id, _ := unix.Getsid(orphan); { // read once, since it may leave the session at any moment
		case id == orphan: // it may have forked before it left
			return proctree.FindInSession(session, func() []int { return proctree.List(orphan) })
		case id != session:
			return 0
		case c.foreground && hasEnv(orphan, "SHEAF_EXECUTION_ID=") && !hasEnv(orphan, "SHEAF_EXECUTION_ID="+e.start.GetExecution()+"\x00"):
			return 0 // one without the variable counts: it may have cleared it, or be in the middle of exec or exit
		}
		return orphan
	})
}

// stopSignal returns the signal that a Stop has requested, or 0.
func (e *execution) stopSignal() syscall.Signal {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.signal
}
