package trace

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// When a program with LeakSanitizer exits, it clones a helper with CLONE_UNTRACED. That attaches to each thread, waits for it to stop,
// reads its registers, and detaches. The helper inherits the filter, so it needs a tracer, and a thread cannot have a second one. So the
// watcher clears the flag, and does those four things for the helper.

// maxRegisterBytes bounds a set of registers. The largest, with AMX, has 11 KiB.
const maxRegisterBytes = 64 << 10

// leakChecks is the state of the leak checks among the tracees of a watcher.
type leakChecks struct {
	cloning   map[int]bool        // the threads that are about to clone a helper
	helpers   map[int]int         // the thread that has cloned each
	suspended map[int]*suspension // by the threads that helpers have attached to
}

// suspension is a thread that does not continue until its helper detaches.
type suspension struct {
	helper  int
	stopped bool            // until then, the helper stays in its call
	status  unix.WaitStatus // of that stop
}

func newLeakChecks() leakChecks {
	return leakChecks{map[int]bool{}, map[int]int{}, map[int]*suspension{}}
}

// handleLeakCheck handles a call of clone, wait4 or ptrace. It reports whether the tracee has to wait for another.
func (w *watcher) handleLeakCheck(c call, number uint32, regs *unix.PtraceRegs) (waits bool) {
	target := int(int32(c.args[1]))
	if number == unix.SYS_WAIT4 {
		target = int(int32(c.args[0]))
	}
	s := w.leaks.suspended[target]
	isAttached := s != nil && s.helper == c.pid
	switch request := c.args[0]; {
	case number == unix.SYS_CLONE && followsLeakChecks:
		w.leaks.cloning[c.pid] = true
		clearUntraced(regs)
	case number == unix.SYS_CLONE:
		c.task.abort("it uses LeakSanitizer")
	case number == unix.SYS_WAIT4 && isAttached:
		c.write(c.args[1], binary.NativeEndian.AppendUint32(nil, uint32(unix.SIGSTOP)<<8|0x7f))
		skipCall(regs, int64(target))
	case number == unix.SYS_WAIT4:
	case request == unix.PTRACE_ATTACH && target == 0: // no process: newer versions first try whether seccomp allows the call
	case request == unix.PTRACE_ATTACH && w.leaks.helpers[c.pid] != 0 && s == nil:
		if w.suspend(c.pid, target) {
			return true
		}
		skipCall(regs, -int64(unix.ESRCH))
	case request == unix.PTRACE_GETREGSET && isAttached:
		size, errno := copyRegisters(c.tracee, target, c.args[2], c.readWord(c.args[3]), c.readWord(c.args[3]+8))
		c.write(c.args[3]+8, binary.NativeEndian.AppendUint64(nil, size))
		skipCall(regs, -int64(errno))
	case request == unix.PTRACE_GETREGS && isAttached:
		_, errno := copyRegisters(c.tracee, target, unix.NT_PRSTATUS, c.args[3], uint64(unsafe.Sizeof(*regs)))
		skipCall(regs, -int64(errno))
	case request == unix.PTRACE_DETACH && isAttached:
		w.release(target)
		skipCall(regs, 0)
	default:
		c.task.abort("it calls ptrace")
	}
	_ = unix.PtraceSetRegs(c.pid, regs) // fails if it was killed meanwhile
	return false
}

// suspend begins to stop a thread for a helper. It must be a living one of the process that has cloned that.
func (w *watcher) suspend(helper, thread int) bool {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/status", w.leaks.helpers[helper], thread))
	if err != nil || bytes.Contains(status, []byte("\nState:\tZ")) || ptrace(unix.PTRACE_INTERRUPT, thread, 0) != nil {
		return false
	}
	w.leaks.suspended[thread] = &suspension{helper: helper}
	return true
}

// release lets a suspended thread continue.
func (w *watcher) release(thread int) {
	s := w.leaks.suspended[thread]
	delete(w.leaks.suspended, thread)
	if s.stopped {
		w.deferred = append(w.deferred, event{thread, s.status})
	}
}

// noteLeakCheck follows the events of leak checks. It reports whether the thread is suspended, so that its stop must not be handled yet.
func (w *watcher) noteLeakCheck(e event) (isSuspended bool) {
	l, hasExited := w.leaks, !e.status.Stopped()
	if l.cloning[e.pid] { // the next event is that of the clone, unless that has failed
		delete(l.cloning, e.pid)
		if helper, err := unix.PtraceGetEventMsg(e.pid); err == nil && e.kind() != 0 && e.kind() <= unix.PTRACE_EVENT_CLONE {
			l.helpers[int(helper)] = e.pid
		}
	}
	if hasExited && l.helpers[e.pid] != 0 {
		delete(l.helpers, e.pid)
		for thread, s := range l.suspended {
			if s.helper == e.pid {
				w.release(thread)
			}
		}
	}
	s := l.suspended[e.pid]
	if s == nil {
		return false
	}
	var result int64
	if hasExited {
		delete(l.suspended, e.pid)
		result = -int64(unix.ESRCH)
	}
	if regs := new(unix.PtraceRegs); !s.stopped && unix.PtraceGetRegs(s.helper, regs) == nil {
		skipCall(regs, result)
		_, _ = unix.PtraceSetRegs(s.helper, regs), ptrace(unix.PTRACE_CONT, s.helper, 0) // they fail if it was killed meanwhile
	}
	s.stopped, s.status = true, e.status
	return true
}

// copyRegisters copies a set of registers of a stopped thread to a helper's memory, and returns their size.
func copyRegisters(helper tracee, thread int, set, address, size uint64) (uint64, unix.Errno) {
	data := make([]byte, min(size, maxRegisterBytes))
	vector := unix.Iovec{Base: unsafe.SliceData(data)}
	vector.SetLen(len(data))
	_, _, errno := unix.RawSyscall6(unix.SYS_PTRACE, unix.PTRACE_GETREGSET, uintptr(thread), uintptr(set),
		uintptr(unsafe.Pointer(&vector)), 0, 0)
	if errno != 0 {
		return size, errno
	}
	data = data[:vector.Len]
	helper.write(address, data)
	return uint64(len(data)), 0
}
