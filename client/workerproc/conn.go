// Package workerproc speaks with the process of a worker: a task that handles one partition after another. docs/drivers.md#workers
// describes the protocol.
//
// A driver only starts and stops the process. The client has its four FIFOs: requests, replies, stdout and stderr. So a partition costs
// no message to a driver, and whatever a worker printed before its reply can be read before the reply counts.
package workerproc

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
)

// Paths below the directory of a connection. The worker needs only ProtocolDir.
const (
	ProtocolDir = "protocol"
	InPath      = ProtocolDir + "/in"
	OutPath     = ProtocolDir + "/out"
	StdoutPath  = "stdout"
	StderrPath  = "stderr"
)

// Indexes of the FIFOs.
const (
	stdout = iota
	stderr
	replies
	requests
)

var (
	// ErrExited is returned after [Conn.Interrupt], if the worker has not sent the expected line.
	ErrExited = errors.New("the worker exited")
	// ErrUnread is returned with another error if the worker has not read the request.
	ErrUnread = errors.New("the request was not read")
)

// LogFunc receives a worker's output. It must not keep data.
type LogFunc func(stderr bool, data []byte)

// Conn is the client's end of a worker's FIFOs. Interrupt may be called concurrently; the other methods belong to one goroutine.
type Conn struct {
	fds     [4]int // -1 if closed
	epoll   int
	poller  *os.File // has epoll in Go's poller, so that waiting blocks no thread
	raw     syscall.RawConn
	lines   lineBuffer
	buf     []byte
	request []byte
	unsent  []byte // the end of request
}

// Listen creates the FIFOs in an existing directory.
func Listen(dir string) (_ *Conn, err error) {
	c := &Conn{fds: [4]int{-1, -1, -1, -1}, buf: make([]byte, drivers.MaxLog)}
	if c.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, fmt.Errorf("create an epoll set: %w", err)
	}
	err = unix.SetNonblock(c.epoll, true)
	c.poller = os.NewFile(uintptr(c.epoll), "epoll")
	if err == nil {
		c.raw, err = c.poller.SyscallConn()
	}
	protocol := filepath.Join(dir, ProtocolDir)
	err = errors.Join(err, os.Mkdir(protocol, 0o755), os.Chmod(protocol, 0o755))
	for i, name := range []string{StdoutPath, StderrPath, OutPath, InPath} {
		if err == nil {
			err = c.createFIFO(i, filepath.Join(dir, name))
		}
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("create the FIFOs of a worker: %w", err)
	}
	return c, nil
}

// createFIFO creates a FIFO that the task's user can open. The client has both ends of those of the protocol, so that the worker's
// calls of open never block.
func (c *Conn) createFIFO(i int, path string) (err error) {
	mode, events := unix.O_RDWR, uint32(unix.EPOLLIN)
	switch i {
	case stdout, stderr:
		mode = unix.O_RDONLY
	case requests:
		events = 0 // until a request does not fit
	}
	if err := errors.Join(unix.Mkfifo(path, 0o666), os.Chmod(path, 0o666)); err != nil {
		return err
	}
	if c.fds[i], err = unix.Open(path, mode|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err != nil {
		return err
	}
	return unix.EpollCtl(c.epoll, unix.EPOLL_CTL_ADD, c.fds[i], &unix.EpollEvent{Events: events, Fd: int32(i)})
}

// Close closes the FIFOs.
func (c *Conn) Close() {
	for i := range c.fds {
		c.closeFIFO(i)
	}
	_ = c.poller.Close()
}

func (c *Conn) closeFIFO(i int) {
	if c.fds[i] >= 0 {
		_ = unix.EpollCtl(c.epoll, unix.EPOLL_CTL_DEL, c.fds[i], nil) // a process that is being forked has a copy
		_ = unix.Close(c.fds[i])
		c.fds[i] = -1
	}
}

// Interrupt ends all waiting after a delay, because the process has exited or is given up.
func (c *Conn) Interrupt(delay time.Duration) {
	_ = c.poller.SetReadDeadline(time.Now().Add(delay)) // fails only after Close
}

// AwaitReady waits for the worker's first line.
func (c *Conn) AwaitReady(log LogFunc) error {
	line, err := c.readLine(log)
	if err != nil {
		return err
	}
	return parseReady(line)
}

// CheckIdle reads what the worker has printed since its last line. An error means that it must not get a request.
func (c *Conn) CheckIdle(log LogFunc) error {
	var events [4]unix.EpollEvent
	if n, _ := unix.EpollWait(c.epoll, events[:], 0); n != 0 {
		c.drain(log, stdout, stderr, replies)
	}
	return c.lines.checkEmpty()
}

// Exchange sends a request and waits for its reply. log gets all that the worker has printed before the reply.
func (c *Conn) Exchange(r *Request, log LogFunc) (Reply, error) {
	c.request = r.AppendLine(c.request[:0])
	c.unsent = c.request
	if !c.send() {
		c.watchRequests(unix.EPOLLOUT)
	}
	line, err := c.readLine(log)
	var reply Reply
	if err == nil {
		reply, err = parseReply(line, r.ID)
	}
	if err == nil {
		err = c.lines.checkEmpty()
	}
	if err != nil && c.queued(requests) == len(c.request)-len(c.unsent) {
		err = fmt.Errorf("%w; %w", err, ErrUnread)
	}
	return reply, err
}

// Finish ends the requests, and reads the worker's output until the worker closes it or Interrupt is called. It reports whether the
// worker closed it.
func (c *Conn) Finish(log LogFunc) (closed bool) {
	c.closeFIFO(requests)
	for c.fds[stdout] >= 0 || c.fds[stderr] >= 0 {
		c.lines.data = nil
		if !c.wait(log) {
			c.drain(log, stdout, stderr)
			break
		}
	}
	return c.fds[stdout] < 0 && c.fds[stderr] < 0
}

// send writes as much of the request as fits, and reports whether it is complete.
func (c *Conn) send() bool {
	n, _ := unix.Write(c.fds[requests], c.unsent) // fails only if the FIFO is full
	c.unsent = c.unsent[max(n, 0):]
	return len(c.unsent) == 0
}

func (c *Conn) watchRequests(events uint32) {
	_ = unix.EpollCtl(c.epoll, unix.EPOLL_CTL_MOD, c.fds[requests], &unix.EpollEvent{Events: events, Fd: requests}) // it is in the set
}

func (c *Conn) readLine(log LogFunc) ([]byte, error) {
	running := true
	for {
		line, err := c.lines.next()
		if line == nil && err == nil && !running {
			err = ErrExited
		}
		if line != nil || err != nil {
			c.drain(log, stdout, stderr)
			return line, err
		}
		running = c.wait(log)
		if !running {
			c.drain(log, replies)
		}
	}
}

// wait waits for the FIFOs, and serves each ready one once. It reports false after Interrupt.
func (c *Conn) wait(log LogFunc) bool {
	var events [4]unix.EpollEvent
	var n int
	err := c.raw.Read(func(uintptr) bool {
		n, _ = unix.EpollWait(c.epoll, events[:], 0)
		return n != 0 // after a signal, the caller waits again
	})
	if err != nil {
		return false
	}
	for _, e := range events[:max(n, 0)] {
		if e.Fd != requests {
			c.read(int(e.Fd), log)
		} else if c.send() {
			c.watchRequests(0)
		}
	}
	return true
}

// drain reads what FIFOs have now. It ends although a thread of the worker may continue to print.
func (c *Conn) drain(log LogFunc, fifos ...int) {
	for _, i := range fifos {
		for left := c.queued(i); left > 0; {
			n := c.read(i, log)
			if n <= 0 {
				break
			}
			left -= n
		}
	}
}

// queued returns the number of bytes in a FIFO.
func (c *Conn) queued(i int) int {
	n, _ := unix.IoctlGetUint32(c.fds[i], unix.TIOCINQ) // 0 if it is closed
	return int(n)
}

func (c *Conn) read(i int, log LogFunc) int {
	n, _ := unix.Read(c.fds[i], c.buf) // fails only if it is empty
	switch {
	case n == 0:
		c.closeFIFO(i)
	case n > 0 && i == replies:
		c.lines.data = append(c.lines.data, c.buf[:n]...)
	case n > 0:
		log(i == stderr, c.buf[:n])
	}
	return n
}
