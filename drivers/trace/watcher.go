package trace

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/fsuser"
)

// watcher is a thread of the tracer process. It traces one thread of the driver, and so all processes that this one starts.
type watcher struct {
	tid      int // its own
	parent   int // the driver's
	buf      [unix.PathMax]byte
	leaks    leakChecks
	deferred []event // the stops of threads that a leak check has released

	listener atomic.Pointer[listener] // nil if all calls come as ptrace stops

	mu   sync.Mutex
	task *recorder // nil before the first
	user uint32    // see Settings
}

// event is a stop or the exit of a tracee.
type event struct {
	pid    int
	status unix.WaitStatus
}

// kind returns the PTRACE_EVENT of a stop, or 0 for a signal.
func (e event) kind() int { return int(e.status) >> 16 }

const traceOptions = unix.PTRACE_O_TRACESECCOMP | unix.PTRACE_O_TRACEFORK | unix.PTRACE_O_TRACEVFORK | unix.PTRACE_O_TRACECLONE

func ptrace(request, pid int, data uintptr) error {
	if _, _, errno := unix.RawSyscall6(unix.SYS_PTRACE, uintptr(request), uintptr(pid), 0, data, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// seize makes the calling thread the tracer of a thread of the driver. Unlike PTRACE_TRACEME, that leaves job control intact.
func seize(parent int) (*watcher, error) {
	return &watcher{tid: unix.Gettid(), parent: parent, leaks: newLeakChecks()}, ptrace(unix.PTRACE_SEIZE, parent, traceOptions)
}

// watch handles the stops of the tracees until none is left.
func (w *watcher) watch() {
	for {
		var e event
		var err error
		if len(w.deferred) > 0 {
			e, w.deferred = w.deferred[0], w.deferred[1:]
		} else if e.pid, err = unix.Wait4(-1, &e.status, unix.WALL|unix.WNOTHREAD, nil); errors.Is(err, unix.ECHILD) {
			return
		}
		if err == nil && !e.status.Stopped() {
			w.listener.Load().forget(e.pid)
		}
		if err == nil && !w.noteLeakCheck(e) && e.status.Stopped() {
			w.handleStop(e)
		}
	}
}

func (w *watcher) handleStop(e event) {
	request, signal := unix.PTRACE_CONT, uintptr(0)
	switch {
	case e.kind() == 0:
		signal = uintptr(e.status.StopSignal())
		if w.listener.Load() != nil && e.pid != w.parent { // Go's own handlers restart calls
			w.hideInterruption(e.pid)
		}
	case e.kind() == unix.PTRACE_EVENT_STOP && e.status.StopSignal() != unix.SIGTRAP:
		request = unix.PTRACE_LISTEN // it stays stopped until SIGCONT
	case e.kind() == unix.PTRACE_EVENT_SECCOMP && e.pid != w.parent:
		if waits := w.handleCall(e.pid); waits {
			return
		}
	}
	_ = ptrace(request, e.pid, signal) // fails if it was killed meanwhile
}

// handleCall records the system call that a tracee is about to make. It reports whether the tracee has to stay stopped.
func (w *watcher) handleCall(pid int) (waits bool) {
	var regs unix.PtraceRegs
	if unix.PtraceGetRegs(pid, &regs) != nil { // it was killed
		return false
	}
	number, args := decodeRegisters(&regs)
	return w.record(tracee{pid: pid, buf: &w.buf}, number, args, &regs)
}

// record is handleCall for both ways in which a call arrives. A notification has no regs.
func (w *watcher) record(t tracee, number uint32, args [6]uint64, regs *unix.PtraceRegs) (waits bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.task == nil || t.isGone() { // the next task may have begun
		return false
	}
	if number == unix.SYS_EXECVE {
		// Without a tracer its calls would fail, so it dies with that. Its children inherit the option, which the driver must not have.
		_ = ptrace(unix.PTRACE_SETOPTIONS, t.pid, traceOptions|unix.PTRACE_O_EXITKILL)
		w.task.programs++
	}
	if w.task.hasLoader && w.task.programs < 2 {
		return false
	}
	switch c, handle := (call{t, args, w.task}), handlers[number]; {
	case number == unix.SYS_PTRACE, number == unix.SYS_WAIT4, number == unix.SYS_CLONE && args[0]&unix.CLONE_UNTRACED != 0:
		waits = w.handleLeakCheck(c, number, regs)
	case number == unix.SYS_SECCOMP && args[1]&unix.SECCOMP_FILTER_FLAG_NEW_LISTENER != 0 && args[2] != 0: // libseccomp only tries the flag
		w.task.abort("it uses seccomp notification")
	case handle == nil: // a filter of the task's own has stopped it
	case c.hasOwnMounts(number):
		if err := fsuser.Do(w.user, func() error { handle(c); return nil }); err != nil {
			w.task.noteGap(err.Error())
		}
	}
	if w.task.abortCause != "" {
		w.killTracees()
	}
	return waits
}

// tracees returns the processes that the watcher traces, other than the driver.
func (w *watcher) tracees() (pids []int) {
	mark := fmt.Appendf(nil, "\nTracerPid:\t%d\n", w.tid)
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range processes {
		status, _ := os.ReadFile(dir + "/status") // it may have exited
		if pid, _ := strconv.Atoi(filepath.Base(dir)); bytes.Contains(status, mark) && pid != w.parent {
			pids = append(pids, pid)
		}
	}
	return pids
}

func (w *watcher) killTracees() {
	for _, pid := range w.tracees() {
		_ = unix.Kill(pid, unix.SIGKILL)
	}
}

// openFiles returns the paths that the tracees have open.
func (w *watcher) openFiles() map[string]bool {
	open := map[string]bool{}
	for _, pid := range w.tracees() {
		links, _ := filepath.Glob("/proc/" + strconv.Itoa(pid) + "/fd/*") // the pattern is valid
		for _, link := range links {
			if path, err := os.Readlink(link); err == nil {
				open[path] = true
			}
		}
	}
	return open
}
