package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Listener waits for the connection of one supervisor.
type Listener struct {
	path string
	l    *net.UnixListener
}

// Listen creates the socket at path. Its mode allows every user to connect, but only root can enter its
// directory, and the container gets the socket itself.
func Listen(path string) (*Listener, error) {
	// A socket's path is at most 107 bytes long, and a state directory's may be longer.
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return nil, fmt.Errorf("create a supervisor's socket: %w", err)
	}
	defer dir.Close()
	shortPath := fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path))
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: shortPath, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("create a supervisor's socket: %w", err)
	}
	l.SetUnlinkOnClose(false)
	if err := os.Chmod(path, 0o666); err != nil {
		_ = l.Close()
		return nil, fmt.Errorf("create a supervisor's socket: %w", err)
	}
	return &Listener{path: path, l: l}, nil
}

// Close stops listening and removes the socket. It may be called twice.
func (l *Listener) Close() {
	_ = l.l.Close()
	_ = os.Remove(l.path)
}

// ErrNoSupervisor is returned if the supervisor exited before it connected.
var ErrNoSupervisor = errors.New("the container's supervisor ended at its start")

// livenessInterval is how often Accept checks whether the supervisor still runs.
const livenessInterval = 100 * time.Millisecond

// Accept waits until the process pid, in this process's pid namespace, reports that it is a supervisor of the
// same version. It returns ErrNoSupervisor if the process exits first.
func (l *Listener) Accept(pid int, timeout time.Duration) (*Conn, error) {
	deadline := time.Now().Add(timeout)
	for {
		_ = l.l.SetDeadline(time.Now().Add(livenessInterval))
		peer, err := l.l.AcceptUnix()
		if errors.Is(err, os.ErrDeadlineExceeded) && time.Now().Before(deadline) {
			if errors.Is(unix.Kill(pid, 0), unix.ESRCH) {
				return nil, ErrNoSupervisor
			}
			continue
		}
		var fd int
		if err == nil {
			fd, err = detachFD(peer)
		}
		if err != nil {
			return nil, fmt.Errorf("wait for the container's supervisor: %w", err)
		}
		c := &Conn{fd: fd}
		if cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED); err != nil || int(cred.Pid) != pid {
			c.Close()
			continue
		}
		if err := c.readHello(timeout); err != nil {
			c.Close()
			return nil, err
		}
		return c, nil
	}
}

// detachFD takes the descriptor out of the Go runtime's poller: its reads and writes block.
func detachFD(peer *net.UnixConn) (int, error) {
	defer peer.Close()
	f, err := peer.File()
	if err != nil {
		return -1, err
	}
	defer f.Close()
	return unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
}

// Conn is the driver's connection to a supervisor. Start and Read belong to one goroutine; others may call
// Signal and Close.
type Conn struct {
	fd     int
	reader frameReader

	mu     sync.Mutex // locked while a frame is written
	closed bool
}

func (c *Conn) readHello(timeout time.Duration) error {
	limit := unix.NsecToTimeval(timeout.Nanoseconds())
	if err := unix.SetsockoptTimeval(c.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &limit); err != nil {
		return fmt.Errorf("wait for the container's supervisor: %w", err)
	}
	for {
		if err := c.reader.fill(c.fd); err != nil {
			return fmt.Errorf("wait for the container's supervisor: %w", err)
		}
		kind, body, ok, err := c.reader.next()
		switch {
		case err != nil:
			return err
		case !ok:
			continue
		case kind != frameHello || string(body) != version:
			return errors.New("the agent's binary on disk differs from the running one: restart the agent")
		}
		return unix.SetsockoptTimeval(c.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{})
	}
}

// FD is the descriptor to poll. When it is readable, Read does not block.
func (c *Conn) FD() int { return c.fd }

// Start has the supervisor start a program. The descriptors become the program's stdout and stderr, and still
// belong to the caller.
func (c *Conn) Start(p *Program, stdout, stderr int) error {
	body, err := json.Marshal(p)
	if err != nil {
		return fmt.Errorf("write the program: %w", err)
	}
	if len(body) > maxFrame {
		return &RefusedError{Msg: fmt.Sprintf("exec: its arguments and environment are %d bytes long, more than %d", len(body), maxFrame)}
	}
	return c.write(encodeFrame(frameProgram, body), stdout, stderr)
}

// Signal sends a signal to the running program. Without one it does nothing.
func (c *Conn) Signal(s syscall.Signal) error {
	return c.write(encodeFrame(frameSignal, []byte{byte(s)}))
}

func (c *Conn) write(b []byte, files ...int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	err := writeFrame(c.fd, b, files...)
	if errors.Is(err, unix.EPIPE) || errors.Is(err, unix.ECONNRESET) {
		return ErrUnread
	}
	return err
}

// RefusedError reports why a program could not be started. The supervisor can start others.
type RefusedError struct{ Msg string }

func (e *RefusedError) Error() string { return e.Msg }

// ErrUnread is returned if the supervisor exited before it had read everything. If it has not reported the
// start of a program by then, the program never started.
var ErrUnread = errors.New("the container ended before it had read all commands")

// News holds the events of a program since the last Read.
type News struct {
	Began   bool
	Refused error // a *RefusedError
	End     *End
}

// Read reads the waiting events, and blocks if there are none. An error means that the supervisor has exited,
// and that the state of its program is unknown.
func (c *Conn) Read() (News, error) {
	var n News
	if err := c.reader.fill(c.fd); err != nil {
		switch {
		case errors.Is(err, io.EOF):
			err = errors.New("its container ended while it ran")
		case errors.Is(err, unix.ECONNRESET):
			err = ErrUnread
		}
		return n, err
	}
	for {
		kind, body, ok, err := c.reader.next()
		if err != nil || !ok {
			return n, err
		}
		switch kind {
		case frameStarted:
			n.Began = true
		case frameStartFailed:
			n.Refused = &RefusedError{Msg: strings.Clone(string(body))}
		case frameEnd:
			n.End = &End{}
			if err := json.Unmarshal(body, n.End); err != nil {
				return n, fmt.Errorf("%w: %w", errFrame, err)
			}
		default:
			return n, errFrame
		}
	}
}

// Close terminates the supervisor and its container. It may be called twice.
func (c *Conn) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.closed = true
		_ = unix.Close(c.fd)
	}
}
