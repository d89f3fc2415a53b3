// Package oomscore decides whom the kernel kills first when memory runs out: tasks always score above the agent and
// its drivers, whatever score the agent was started with. Children inherit a score, so the agent and its drivers
// share one.
package oomscore

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"strconv"
	"sync"
	"syscall"
)

const (
	// taskOffset is how far tasks score above the agent. In the kernel's count it weighs as much as half of the
	// machine's memory, so that a small task exits before a large agent.
	taskOffset = 500
	// maxScore is the kernel's maximum.
	maxScore = 1000
)

// selfScorePath has the score of this process.
const selfScorePath = "/proc/self/oom_score_adj"

// Task returns the score for a task of this process, as in oom_score_adj of proc(5). It is never below distance: a
// container runtime without the capability CAP_SYS_RESOURCE can only raise scores.
func Task() int { return Above(0) }

// Above is [Task] for a task that scores so much above this process; 0 is the default.
func Above(offset int32) int {
	return min(max(selfScore(), 0)+cmp.Or(int(offset), taskOffset), maxScore)
}

// Unstated is the offset of a task that has stated no memory. The kernel kills such tasks before all others.
const Unstated = maxScore

// Stated returns the offset of a task that may use a share of the machine's memory. The kernel adds the share in use, in thousandths, to
// the score, and the sum must stay below that of an [Unstated] task.
func Stated(share float64) int32 { return int32(max(min(taskOffset, maxScore*(1-share)), 1)) }

// Raise gives a task that this process has started its score. It fails if the task has exited, or became another user's.
func Raise(pid int) error { return Set(pid, 0) }

// Set is [Raise] with an offset for [Above].
func Set(pid int, offset int32) error {
	// An os.File would take six more system calls, for each task.
	fd, err := syscall.Open("/proc/"+strconv.Itoa(pid)+"/oom_score_adj", syscall.O_WRONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	_, err = syscall.Write(fd, []byte(strconv.Itoa(Above(offset))))
	return cmp.Or(err, syscall.Close(fd))
}

// MakeRoom lowers this process's score if tasks could not score far enough above it. Its later children inherit the
// lower score. Below the score with which the process was started this needs the capability CAP_SYS_RESOURCE.
func MakeRoom() error {
	current := selfScore()
	if current <= maxScore-taskOffset {
		return nil
	}
	if err := os.WriteFile(selfScorePath, []byte(strconv.Itoa(maxScore-taskOffset)), 0); err != nil {
		return fmt.Errorf("lower the agent's OOM score from %d to %d: %w", current, maxScore-taskOffset, err)
	}
	return nil
}

// selfScore returns this process's score; 0, the kernel's default, if it cannot be read.
func selfScore() int {
	f, err := selfFile()
	if err != nil {
		return 0
	}
	var buf [16]byte
	read, _ := syscall.Pread(int(f.Fd()), buf[:], 0)                  // ReadAt would read again to find the end
	n, _ := strconv.Atoi(string(bytes.TrimSpace(buf[:max(read, 0)]))) // the kernel writes a number
	return n
}

var selfFile = sync.OnceValues(func() (*os.File, error) { return os.Open(selfScorePath) })
