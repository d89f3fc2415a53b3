package trace

import (
	"errors"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/fsuser"
)

// hideInterruption has a call restart that a signal has interrupted while it waited for the listener. It would fail with EINTR, which
// programs do not expect from it. The tracee is stopped for that signal.
func (w *watcher) hideInterruption(pid int) {
	var regs unix.PtraceRegs
	if unix.PtraceGetRegs(pid, &regs) != nil || !wasInterrupted(&regs) {
		return
	}
	number, args := decodeRegisters(&regs)
	if !isNotified(number) || !isNativeCall(pid) {
		return
	}
	// In a loop of equal calls, the last answer may have been for the one before.
	if !w.listener.Load().mayHaveAnswered(pid, request{number, args}) || !w.mayBlock(pid, number, args) {
		forceRestart(&regs)
		_ = unix.PtraceSetRegs(pid, &regs) // fails if it was killed meanwhile
	}
}

// isNativeCall is false for a call with the numbers of a 32-bit program.
func isNativeCall(pid int) bool {
	var info struct{ _, arch uint32 } // the beginning of struct ptrace_syscall_info
	_, _, errno := unix.RawSyscall6(unix.SYS_PTRACE, unix.PTRACE_GET_SYSCALL_INFO, uintptr(pid), unsafe.Sizeof(info),
		uintptr(unsafe.Pointer(&info)), 0, 0)
	return errno == 0 && info.arch == nativeArch
}

// memoryDevices is the major number of /dev/null, /dev/zero and the like.
const memoryDevices = 1

// mayBlock reports whether a call opens a named FIFO or a device, so that the signal may be meant to end it.
func (w *watcher) mayBlock(pid int, number uint32, args [6]uint64) (blocks bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	decode := openers[number]
	if decode == nil || w.task == nil {
		return false
	}
	c := call{tracee{pid: pid, buf: &w.buf}, args, w.task}
	n, flags := decode(c)
	if fd := slices.Index([]string{"/dev/stdin", "/dev/stdout", "/dev/stderr"}, n.path); fd >= 0 {
		n.path, _ = c.linkedPath(descriptorLink(fd)) // an error shows below
	}
	if _, err := c.readLink("root"); err != nil { // nothing of it can be read, and an error is better than a hang
		return flags&(unix.O_NONBLOCK|unix.O_PATH) == 0
	}
	if n.path == "" || flags&(unix.O_NONBLOCK|unix.O_PATH) != 0 {
		return false
	}
	root, err := unix.Open(c.procPath("root"), unix.O_PATH|unix.O_CLOEXEC, 0) // it may have other mounts than the tracer
	if err != nil {
		return false
	}
	defer func() { _ = unix.Close(root) }()
	_ = fsuser.Do(w.user, func() error { // after an error the call fails too
		fd, err := unix.Openat2(root, n.path, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT})
		if err != nil {
			return err
		}
		var st unix.Stat_t
		err = unix.Fstat(fd, &st)
		switch st.Mode & unix.S_IFMT {
		case unix.S_IFIFO:
			blocks = flags&unix.O_ACCMODE != unix.O_RDWR
		case unix.S_IFCHR:
			blocks = unix.Major(st.Rdev) != memoryDevices
		case unix.S_IFBLK:
			blocks = true
		}
		return errors.Join(err, unix.Close(fd))
	})
	return blocks
}
