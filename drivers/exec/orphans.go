package exec

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/proctree"
)

// orphanReaper terminates leftover processes of programs on machines without cgroups. The kernel makes this process the
// parent of all orphans below it. An orphan belongs to an execution if it is in the execution's session, if
// its environment names the execution, or if it works in the execution's directory. An orphan without any of
// these belongs to a finished execution if all running programs are younger than the orphan.
type orphanReaper struct {
	mu      sync.Mutex // locked while processes are reaped or killed, so that their pids are not reused
	closing chan struct{}
	done    chan struct{}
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
			s.mu.Lock()
			s.reap() // long programs may start thousands of short helpers
			s.mu.Unlock()
		}
	}()
	return s, nil
}

// close terminates all remaining orphans.
func (s *orphanReaper) close() {
	s.killAndWait(orphanMatcher{all: true})
	close(s.closing)
	<-s.done
}

// reap reaps the exited orphans and returns the others.
func (s *orphanReaper) reap() []int {
	ownSession, _ := unix.Getsid(0)
	return slices.DeleteFunc(proctree.Orphans(), func(pid int) bool {
		// Programs start in their own sessions: others have started the processes in this one.
		if session, err := unix.Getsid(pid); err != nil || session == ownSession || proctree.IsHelper(pid) {
			return true
		}
		ended, err := syscall.Wait4(pid, nil, syscall.WNOHANG, nil)
		return ended == pid || errors.Is(err, syscall.ECHILD)
	})
}

// inSession returns the orphans in a session. s may be nil.
func (s *orphanReaper) inSession(session int) []int {
	if s == nil {
		return nil
	}
	return slices.DeleteFunc(proctree.Orphans(), func(pid int) bool {
		id, err := unix.Getsid(pid)
		return err != nil || id != session
	})
}

// orphanMatcher identifies the processes of one execution.
type orphanMatcher struct {
	program    int // its pid, which is also its session's ID
	variables  []string
	dir        string // its working directory at the start; "" if others share it
	foreground bool   // it ran in this process's session
	all        bool   // no execution is running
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
	s.mu.Lock()
	defer s.mu.Unlock()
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

// matches reports whether an orphan belongs to the execution, which has ended.
func (m orphanMatcher) matches(orphan int) bool {
	if session, err := unix.Getsid(orphan); err == nil && session == m.program {
		return true
	}
	if m.all || m.hasVariable(orphan) || cwdUnder(orphan, m.dir) {
		return true
	}
	self, startTime := os.Getpid(), statField(orphan, statStartTime)
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return false
	}
	for _, t := range threads {
		tid, _ := strconv.Atoi(t.Name())
		if tid == self {
			continue // its children are the orphans
		}
		for _, running := range proctree.Children(self, tid) {
			if running != m.program && !proctree.IsHelper(running) && statField(running, statStartTime) <= startTime {
				return false
			}
		}
	}
	return true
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

// Fields of proc_pid_stat(5).
const (
	statParent    = 4
	statStartTime = 22 // in clock ticks since the machine's boot
)

// statField returns a number in /proc/PID/stat; 0 if the process is gone.
func statField(pid, field int) uint64 {
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	// The second field is the name in parentheses, which may contain anything.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= field-3 {
		return 0
	}
	n, _ := strconv.ParseUint(fields[field-3], 10, 64)
	return n
}

// cwdUnder reports whether the working directory of a process is dir or below it.
func cwdUnder(pid int, dir string) bool {
	cwd, err := os.Readlink("/proc/" + strconv.Itoa(pid) + "/cwd")
	return err == nil && dir != "" && (cwd == dir || strings.HasPrefix(cwd, dir+"/"))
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
