package trace

import (
	"errors"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/fsuser"
)

// isNotified reports whether a call waits for a listener, if its filter has one. Only a ptrace stop at execve can tie a task to its tracer.
// connect may block, and so must stay interruptible.
func isNotified(number uint32) bool {
	return handlers[number] != nil && number != unix.SYS_EXECVE && number != unix.SYS_EXECVEAT && number != unix.SYS_CONNECT
}

// notification is struct seccomp_notif.
type notification struct {
	id        uint64
	pid, _    uint32
	number, _ uint32
	_         uint64
	args      [6]uint64
}

// response is struct seccomp_notif_resp.
type response struct {
	id, _    uint64
	_, flags uint32
}

// takeListener copies the listener of a filter from the driver. It fails without the wake-up on the same CPU, which makes listeners fast.
func takeListener(process, fd int) (int, error) {
	driver, err := unix.PidfdOpen(process, 0)
	if err != nil {
		return -1, err
	}
	defer func() { _ = unix.Close(driver) }()
	if fd, err = unix.PidfdGetfd(driver, fd, 0); err != nil {
		return -1, err
	}
	if err := unix.IoctlSetInt(fd, unix.SECCOMP_IOCTL_NOTIF_SET_FLAGS, unix.SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP); err != nil {
		return -1, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

// listener is the thread of the tracer process that answers the notifications of a watcher's tracees.
type listener struct {
	fd, tid int
	done    chan struct{}
}

func (w *watcher) startListener(fd int) *listener {
	l, started := &listener{fd: fd, done: make(chan struct{})}, make(chan struct{})
	go func() {
		defer close(l.done)
		runtime.LockOSThread() // for stop
		l.tid = unix.Gettid()
		close(started)
		l.serve(w)
	}()
	<-started
	return l
}

// serve lets each call continue, also one that no task has made: it would wait for ever.
func (l *listener) serve(w *watcher) {
	var n notification
	hasDied := func() bool {
		_, _, errno := unix.RawSyscall(unix.SYS_IOCTL, uintptr(l.fd), unix.SECCOMP_IOCTL_NOTIF_ID_VALID, uintptr(unsafe.Pointer(&n.id)))
		return errno == unix.ENOENT
	}
	for {
		n = notification{}
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(l.fd), unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n))); {
		case errno == unix.EINTR, errno == unix.ENOENT && !l.isUnused(): // a signal has withdrawn the call
			continue
		case errno == unix.ENOENT, errno == unix.ENOTTY: // see stop
			return
		case errno != 0: // the calls that follow would hang, so its tasks must die with it
			panic("trace: cannot receive a notification: " + errno.Error())
		}
		if pid := int(n.pid); pid != w.parent {
			w.record(tracee{pid, &w.buf, hasDied}, n.number, n.args, nil)
		}
		r := response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		// That fails if it was killed meanwhile.
		_, _, _ = unix.RawSyscall(unix.SYS_IOCTL, uintptr(l.fd), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&r)))
	}
}

// isUnused reports whether all threads with the filter have exited.
func (l *listener) isUnused() bool {
	fds := []unix.PollFd{{Fd: int32(l.fd)}}
	_, _ = unix.Poll(fds, 0) // after an error it is asked again
	return fds[0].Revents&unix.POLLHUP != 0
}

// stop ends the thread, and closes the listener. Older kernels keep the thread waiting although no caller is left. So its descriptor
// becomes that of stderr, and a signal that Go ignores restarts its call, which then fails. l may be nil.
func (l *listener) stop() {
	if l == nil {
		return
	}
	if unix.Dup3(unix.Stderr, l.fd, unix.O_CLOEXEC) == nil {
		_ = unix.Tgkill(os.Getpid(), l.tid, unix.SIGURG) // it may have ended
	}
	<-l.done
	_ = unix.Close(l.fd)
}

// hideInterruption has a call restart that a signal has interrupted while it waited for the listener. It would fail with EINTR, which
// programs do not expect from it. The tracee is stopped for that signal.
func (w *watcher) hideInterruption(pid int) {
	var regs unix.PtraceRegs
	if unix.PtraceGetRegs(pid, &regs) != nil || !wasInterrupted(&regs) {
		return
	}
	if number, args := decodeRegisters(&regs); isNotified(number) && isNativeCall(pid) && !w.mayBlock(pid, number, args) {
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
