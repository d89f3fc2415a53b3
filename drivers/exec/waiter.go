package exec

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// waiter waits for a program's output and its end through Go's poller, which holds the descriptor of an epoll set. A
// thread that blocks in poll instead keeps Go's monitor thread awake, and that polls it every 20 µs: for a short
// program this costs more CPU time than starting it.
type waiter struct {
	set   *os.File
	conn  syscall.RawConn
	epoll int
}

func newWaiter() (*waiter, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create an epoll set: %w", err)
	}
	err = unix.SetNonblock(fd, true) // only such files go to Go's poller
	w := &waiter{set: os.NewFile(uintptr(fd), "epoll"), epoll: fd}
	if err == nil {
		w.conn, err = w.set.SyscallConn()
	}
	if err != nil {
		w.close()
		return nil, fmt.Errorf("use an epoll set: %w", err)
	}
	return w, nil
}

func (w *waiter) close() { _ = w.set.Close() }

// watch adds the descriptors of a started program. It reports false if the kernel cannot add them.
func (w *waiter) watch(c *child) bool {
	c.waiter = w
	for _, fd := range []int{c.pidfd, c.pipes[0], c.pipes[1]} {
		if unix.EpollCtl(w.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN}) != nil {
			return false
		}
	}
	return true
}

// unwatch removes a descriptor that is about to be closed. The set would still report it if a program that is just being
// forked has a copy.
func (w *waiter) unwatch(fd int) {
	if w != nil {
		_ = unix.EpollCtl(w.epoll, unix.EPOLL_CTL_DEL, fd, nil) // fails if it was not added
	}
}

// wait returns when a descriptor can be read or has reached its end. It reports false if it cannot wait.
func (w *waiter) wait() bool {
	var failed error
	err := w.conn.Read(func(uintptr) bool {
		var first [1]unix.EpollEvent
		n, err := unix.EpollWait(w.epoll, first[:], 0)
		if errors.Is(err, unix.EINTR) {
			return true // the caller polls and waits again
		}
		failed = err
		return n > 0 || err != nil
	})
	return err == nil && failed == nil
}
