package trace

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/fsuser"
)

// watcher is a thread of the tracer process. It traces one thread of the driver, and so all processes that this one starts.
type watcher struct {
	tid    int // its own
	parent int // the driver's
	buf    [unix.PathMax]byte

	mu   sync.Mutex
	task *recorder // nil before the first
	user uint32    // see Settings
}

func ptrace(request, pid int, data uintptr) error {
	if _, _, errno := unix.RawSyscall6(unix.SYS_PTRACE, uintptr(request), uintptr(pid), 0, data, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// seize makes the calling thread the tracer of a thread of the driver. Unlike PTRACE_TRACEME, that leaves job control intact.
func seize(parent int) (*watcher, error) {
	const options = unix.PTRACE_O_TRACESECCOMP | unix.PTRACE_O_TRACEFORK | unix.PTRACE_O_TRACEVFORK | unix.PTRACE_O_TRACECLONE
	return &watcher{tid: unix.Gettid(), parent: parent}, ptrace(unix.PTRACE_SEIZE, parent, options)
}

// watch handles the stops of the tracees until none is left.
func (w *watcher) watch() {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WALL|unix.WNOTHREAD, nil)
		if errors.Is(err, unix.ECHILD) {
			return
		}
		if err != nil || !status.Stopped() {
			continue
		}
		request, signal := unix.PTRACE_CONT, uintptr(0)
		switch event := int(status) >> 16; {
		case event == 0:
			signal = uintptr(status.StopSignal())
		case event == unix.PTRACE_EVENT_STOP && status.StopSignal() != unix.SIGTRAP:
			request = unix.PTRACE_LISTEN // it stays stopped until SIGCONT
		case event == unix.PTRACE_EVENT_SECCOMP && pid != w.parent:
			w.handleCall(pid)
		}
		_ = ptrace(request, pid, signal) // fails if it was killed meanwhile
	}
}

// handleCall records the system call that a tracee is about to make.
func (w *watcher) handleCall(pid int) {
	var regs unix.PtraceRegs
	if unix.PtraceGetRegs(pid, &regs) != nil { // it was killed
		return
	}
	number, args := decodeRegisters(&regs)
	w.mu.Lock()
	defer w.mu.Unlock()
	handle := handlers[number]
	if handle == nil || w.task == nil { // a filter of the task's own has stopped it
		return
	}
	err := fsuser.Do(w.user, func() error {
		handle(call{tracee{pid, &w.buf}, args, w.task})
		return nil
	})
	if err != nil {
		w.task.noteGap(err.Error())
	}
	if w.task.abortCause != "" {
		w.killTracees()
	}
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
