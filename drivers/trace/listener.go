package trace

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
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

	mu       sync.Mutex
	answered map[int]request // the last call of each thread
}

// request is a system call with its arguments.
type request struct {
	number uint32
	args   [6]uint64
}

func (l *listener) noteAnswer(pid int, r request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answered[pid] = r
}

// mayHaveAnswered is false for a call that has certainly not got past the listener.
func (l *listener) mayHaveAnswered(pid int, r request) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.answered[pid] == r
}

// forget drops a thread that has exited. l may be nil.
func (l *listener) forget(pid int) {
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.answered, pid)
	}
}

func (w *watcher) startListener(fd int) *listener {
	l, started := &listener{fd: fd, done: make(chan struct{}), answered: map[int]request{}}, make(chan struct{})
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
			l.noteAnswer(pid, request{n.number, n.args})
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
