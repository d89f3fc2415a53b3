// Package background has what the drivers share while a task waits for its background processes.
package background

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	// noticeDelay is the wait after which the user learns what it is for.
	noticeDelay = 5 * time.Second
	// noticePrefix begins that line of the task's stderr. Within a container, stderr is the only way to the client.
	noticePrefix = "note: the command has exited, and the task waits for "
	// ExitCode is that of a task whose wait has expired.
	ExitCode = 1
)

// Wait is the wait of one task.
type Wait struct {
	began      time.Time
	timeout    time.Duration
	stderr     func(line string)
	hasNoticed bool
}

// Begin starts a wait. A timeout of 0 is none.
func Begin(timeoutMs int64, stderr func(line string)) *Wait {
	return &Wait{began: time.Now(), timeout: time.Duration(timeoutMs) * time.Millisecond, stderr: stderr}
}

// HasExpired is called repeatedly with a process that is left, or 0 if that is unknown. It writes the notice and the error.
func (w *Wait) HasExpired(pid int) bool {
	elapsed := time.Since(w.began)
	if !w.hasNoticed && elapsed > noticeDelay {
		w.hasNoticed = true
		notice, _ := Lines(describe(pid), w.timeout)
		w.stderr(notice)
	}
	if w.timeout == 0 || elapsed < w.timeout {
		return false
	}
	_, expired := Lines(describe(pid), w.timeout)
	w.stderr(expired)
	return true
}

// Lines returns the notice and the error about a process.
func Lines(process string, timeout time.Duration) (notice, expired string) {
	return noticePrefix + process + "\n",
		fmt.Sprintf("error: %s was killed %s after the command exited; stop it in the command, or state await_background\n",
			process, timeout)
}

func describe(pid int) string {
	if pid == 0 {
		return "a background process that has its stdout or stderr open"
	}
	name, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/comm") // it may be gone
	return fmt.Sprintf("its background process %d, %q", pid, strings.TrimSpace(string(name)))
}

// FindNotice returns what a task waits for if a piece of its stderr ends with the notice, and otherwise "".
func FindNotice(stderr []byte) string {
	const maxNotice = 200
	_, rest, _ := bytes.Cut(stderr[max(len(stderr)-maxNotice, 0):], []byte(noticePrefix))
	return string(bytes.TrimSpace(rest))
}
