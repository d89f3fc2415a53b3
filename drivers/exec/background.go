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

	"github.com/sheaf-run/agent/drivers/proctree"
	"github.com/sheaf-run/agent/internal/procstat"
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
		pids := t.background(e, c)
		if len(pids) == 0 {
			c.session = 0
			if c.pipes == [2]int{-1, -1} {
				return 0
			}
		}
		if signal := e.stopSignal(); signal != 0 {
			return signal
		}
		if !reported && time.Since(begin) > backgroundNoticeDelay {
			reported = true
			if shell := t.session.driver.shell(); shell != nil && shell.OnBackground != nil {
				shell.OnBackground(backgroundNotice(pids))
			}
			t.sendLog(e, c, true, []byte(backgroundNotice(pids)))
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
