package exec

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/proctree"
	"github.com/sheaf-run/agent/internal/procstat"
	"github.com/sheaf-run/agent/sheaf/subpath"
)

// orphanReaper terminates leftover processes of programs on machines without cgroups. The kernel makes this process the
// parent of all orphans below it. An orphan belongs to an execution if it is in the execution's session, if
// its environment names the execution, or if it works in the execution's directory. An orphan without any of
// these belongs to a finished execution if all unfinished ones are younger than the orphan.
type orphanReaper struct {
	closing chan struct{}
	done    chan struct{}
}

// reapMu is locked while orphans are listed, reaped or killed: their pids must not be reused, and the kernel's list skips entries if
// others are removed meanwhile. All drivers of a process have the same orphans.
var reapMu sync.Mutex

// unfinished has the executions without a cgroup, from before their fork until their background processes have ended. The value is the
// earliest start time of their processes.
var unfinished = struct {
	sync.Mutex
	since map[*execution]uint64
}{since: map[*execution]uint64{}}

// procTick is the unit of the times in /proc.
const procTick = 10 * time.Millisecond

// protect keeps other executions from killing the processes that e is about to start, and returns their earliest start time.
func protect(e *execution) uint64 {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // 0 would protect all
	since := uint64(now.Nano() / int64(procTick))
	unfinished.Lock()
	defer unfinished.Unlock()
	unfinished.since[e] = since
	return since
}

func unprotect(e *execution) {
	unfinished.Lock()
	defer unfinished.Unlock()
	delete(unfinished.since, e)
}

// isProtected reports whether a process may belong to an unfinished execution.
func isProtected(pid int) bool {
	startTime := procstat.Read(pid).Starttime
	unfinished.Lock()
	defer unfinished.Unlock()
	for _, since := range unfinished.since {
		if since <= startTime {
			return true
		}
	}
	return false
}

// killTimeout bounds the wait for a killed process: it may be waiting for a disk or a network.
const killTimeout = 10 * time.Second

// reapInterval is the time between two searches for exited orphans: zombies may stay that long while programs run. Waiting for SIGCHLD
// instead would wake another thread whenever a program exits.
const reapInterval = 250 * time.Millisecond

func newOrphanReaper() (*orphanReaper, error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("become the parent of orphans: %w", err)
	}
	s := &orphanReaper{closing: make(chan struct{}), done: make(chan struct{})}
	go func() {
		defer close(s.done)
		for ticks := time.Tick(reapInterval); ; {
			select {
			case <-ticks:
			case <-s.closing:
				return
			}
			reapMu.Lock()
			s.reap() // long programs may start thousands of short helpers
			reapMu.Unlock()
		}
	}()
	return s, nil
}

// close terminates the remaining orphans, except for those of another driver's executions.
func (s *orphanReaper) close() {
	s.killAndWait(orphanMatcher{})
	close(s.closing)
	<-s.done
}

// reap reaps the exited orphans and returns the others.
func (s *orphanReaper) reap() []int {
	return slices.DeleteFunc(proctree.Orphans(), func(pid int) bool { return !isReapable(pid) || reapIfExited(pid) })
}

// isReapable reports whether nothing else in this process waits for a child. Programs start in their own sessions: others have
// started the processes in this one.
func isReapable(pid int) bool {
	ownSession, _ := unix.Getsid(0)
	session, err := unix.Getsid(pid)
	return err == nil && session != ownSession && !proctree.IsHelper(pid)
}

// reapIfExited reports whether a child is gone.
func reapIfExited(pid int) bool {
	ended, err := syscall.Wait4(pid, nil, syscall.WNOHANG, nil)
	return ended == pid || errors.Is(err, syscall.ECHILD)
}

// inSession returns the orphans in a session. s may be nil.
func (s *orphanReaper) inSession(session int) []int {
	if s == nil {
		return nil
	}
	return slices.DeleteFunc(proctree.Orphans(), func(pid int) bool { return !hasSession(pid, session) })
}

func hasSession(pid, session int) bool {
	id, err := unix.Getsid(pid)
	return err == nil && id == session
}

// find returns the first process that a function finds for a running orphan, or 0. An orphan may exit during the search and leave new ones,
// so the search repeats until a list has no new orphan that could leave any in the session. Other orphans do not count, because other
// executions may never stop leaving them. s may be nil.
func (s *orphanReaper) find(session int, process func(orphan int) int) int {
	if s == nil {
		return 0
	}
	reapMu.Lock()
	defer reapMu.Unlock()
	var searched map[int]bool
	for {
		listed, again := map[int]bool{}, false
		for _, pid := range proctree.Orphans() {
			listed[pid] = true
			if searched[pid] || proctree.IsHelper(pid) {
				continue
			}
			again = again || mayComeFrom(pid, session)
			// Zombies would make each list longer, and so more likely to be outdated.
			if isReapable(pid) && reapIfExited(pid) || proctree.HasExited(pid) {
				continue
			}
			if found := process(pid); found != 0 {
				return found
			}
		}
		if !again {
			return 0
		}
		searched = listed
	}
}

// mayComeFrom reports whether a process is in a session or may have been. A process leaves its session only to lead a new one.
func mayComeFrom(pid, session int) bool {
	id, err := unix.Getsid(pid)
	return err != nil || id == session || id == pid
}

// orphanMatcher identifies the processes of one execution.
type orphanMatcher struct {
	session    int // 0 if it is known to be empty
	variables  []string
	dir        string // its working directory at the start; "" if others share it
	foreground bool   // it ran in this process's session
}

// killAndWait kills an execution's leftover processes and waits until they are gone.
func (s *orphanReaper) killAndWait(m orphanMatcher) {
	deadline := time.Now().Add(killTimeout)
	for {
		pidfds := s.kill(m)
		if len(pidfds) == 0 {
			return
		}
		for _, fd := range pidfds {
			for {
				left := time.Until(deadline)
				if n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(left.Milliseconds())); n > 0 || left <= 0 ||
					err != nil && err != unix.EINTR {
					break
				}
			}
			closeFD(fd)
		}
		if time.Now().After(deadline) {
			return
		}
	}
}

// kill kills an execution's orphans and all their descendants. It returns the orphans as pidfds.
func (s *orphanReaper) kill(m orphanMatcher) (pidfds []int) {
	reapMu.Lock()
	defer reapMu.Unlock()
	orphans := s.reap()
	if m.foreground {
		ownSession, _ := unix.Getsid(0)
		orphans = append(orphans, slices.DeleteFunc(s.inSession(ownSession), func(pid int) bool { return !m.hasVariable(pid) })...)
	}
	for _, pid := range orphans {
		if !m.matches(pid) || errors.Is(syscall.Kill(pid, 0), syscall.EPERM) { // such as a process started by sudo
			continue
		}
		if fd, err := openExitFD(pid); err == nil {
			pidfds = append(pidfds, fd)
		}
		proctree.Kill(pid)
	}
	return pidfds
}

// matches reports whether an orphan belongs to the execution, which has ended, or to no unfinished one.
func (m orphanMatcher) matches(orphan int) bool { return m.owns(orphan) || !isProtected(orphan) }

// owns reports whether an orphan has a sign of the execution.
func (m orphanMatcher) owns(orphan int) bool {
	return m.session != 0 && hasSession(orphan, m.session) || m.hasVariable(orphan) || cwdUnder(orphan, m.dir)
}

// hasVariable reports whether a process was started with a variable that names the execution.
func (m orphanMatcher) hasVariable(pid int) bool {
	return slices.ContainsFunc(m.variables, func(v string) bool { return hasEnv(pid, v+"\x00") })
}

// hasEnv reports whether a process was started with a variable that has the prefix.
func hasEnv(pid int, prefix string) bool {
	return bytes.Contains(processEnv(pid), []byte("\x00"+prefix))
}

// processEnv returns the variables that a process was started with, each between two NULs.
func processEnv(pid int) []byte {
	env, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/environ") // it may be gone, or another user's
	return append([]byte{0}, env...)
}

// cwdUnder reports whether the working directory of a process is dir or below it.
func cwdUnder(pid int, dir string) bool {
	cwd, err := os.Readlink("/proc/" + strconv.Itoa(pid) + "/cwd")
	return err == nil && dir != "" && subpath.Within(cwd, dir)
}

// killProcesses kills leftover processes of a killed driver's programs. They use its directories, which no other
// processes know.
func (r *scratchRoots) killProcesses() {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range processes {
		if pid, err := strconv.Atoi(filepath.Base(p)); err == nil && (hasEnv(pid, "TMPDIR="+r.tmp+"/") || cwdUnder(pid, r.work)) {
			proctree.Kill(pid)
		}
	}
}
