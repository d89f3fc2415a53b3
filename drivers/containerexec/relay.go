package containerexec

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// The protocol between the driver and the init of an engine's container. The driver sends one byte with the descriptors of the control
// file, stderr, stdin and stdout, and then one byte for each signal or sampleRequest. Init sends reports in JSON: one for each request,
// and the last when no other process is left.
const (
	sampleRequest = 0 // no signal has this number

	// socketVariable tells init where the socket is mounted.
	socketVariable = "SHEAF_INIT_SOCKET"
	socketPath     = "/run/sheaf-socket"
)

// report is the result of a task. The driver cannot see its processes.
type report struct {
	ExitCode            int
	Killed, OutOfMemory bool
	CPU                 time.Duration
	PeakMemory          int64
	IsClean             bool `json:",omitempty"` // a pooled container is as it was before the task

	Sample *sample `json:",omitempty"` // if it is set, the task still runs, and nothing else is
}

// sample is the result of a [drivers.Probe].
type sample struct {
	Busy   bool
	Memory int64
}

// Timeouts for an engine that hangs. Tests shorten them.
var (
	// startTimeout is how long an engine may start no container at all. Without overlays, it copies the image for each.
	startTimeout = 2 * time.Minute
	// removalTimeout is how long an engine may take to remove a container that has ended.
	removalTimeout = 30 * time.Second
)

// relay is the driver's end of the socket.
type relay struct {
	listener    *net.UnixListener // nil in a pooled container
	files       []int             // for init; closed once they are sent
	killCommand func()            // ends the wait for the engine
	done        chan struct{}

	// These are valid after done.
	report   *report
	timedOut bool

	mu       sync.Mutex
	conn     *net.UnixConn  // nil until init has connected
	stopped  syscall.Signal // the signal that came before that
	removal  *time.Timer
	finished bool

	latest       sample
	awaitsSample bool
}

// startRelay creates the socket, and passes copies of files to the init that connects. lastStart is shared by all containers of an engine.
func startRelay(socket string, files []uintptr, killCommand func(), lastStart *atomic.Pointer[time.Time]) (*relay, error) {
	dir, err := os.Open(filepath.Dir(socket)) // its path may be too long for an address
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	address := &net.UnixAddr{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(socket))}
	r := &relay{killCommand: killCommand, done: make(chan struct{}), latest: sample{Busy: true}}
	if r.listener, err = net.ListenUnix("unix", address); err != nil {
		return nil, err
	}
	r.listener.SetUnlinkOnClose(false)
	for _, file := range files {
		fd, err := unix.FcntlInt(file, unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			r.closeFiles()
			return nil, errors.Join(err, r.listener.Close())
		}
		r.files = append(r.files, fd)
	}
	go r.run(lastStart)
	return r, nil
}

func (r *relay) closeFiles() {
	for _, fd := range r.files {
		_ = unix.Close(fd) // nothing was written
	}
}

func (r *relay) run(lastStart *atomic.Pointer[time.Time]) {
	defer close(r.done)
	conn, err := r.accept(lastStart)
	if err == nil {
		err = r.admit(conn)
	}
	r.closeFiles()
	_ = r.listener.Close() // an init that comes late exits
	if r.timedOut = errors.Is(err, os.ErrDeadlineExceeded); r.timedOut {
		r.killCommand()
	}
	if err != nil {
		return
	}
	defer conn.Close()
	r.report = r.readReports(conn)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.limitRemoval()
}

// readReports stores samples, and returns the task's result, or nil.
func (r *relay) readReports(conn *net.UnixConn) *report {
	for decoder := json.NewDecoder(conn); ; {
		next := new(report)
		if decoder.Decode(next) != nil {
			return nil
		}
		if next.Sample == nil {
			return next
		}
		r.mu.Lock()
		r.latest, r.awaitsSample = *next.Sample, false
		r.mu.Unlock()
	}
}

// probe returns the latest sample, and requests the next. A task counts as busy until init has replied.
func (r *relay) probe() (busy bool, memory int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	latest := r.latest
	if r.conn != nil && !r.awaitsSample {
		_, _ = r.conn.Write([]byte{sampleRequest}) // init may have exited
		r.awaitsSample = true
	}
	r.latest.Busy = true
	return latest.Busy, latest.Memory
}

// accept waits for init, as long as the engine starts other containers.
func (r *relay) accept(lastStart *atomic.Pointer[time.Time]) (*net.UnixConn, error) {
	for since := time.Now(); ; {
		_ = r.listener.SetDeadline(since.Add(startTimeout)) // if it is closed, so says AcceptUnix
		conn, err := r.listener.AcceptUnix()
		if err == nil {
			lastStart.Store(new(time.Now()))
		}
		last := lastStart.Load()
		if !errors.Is(err, os.ErrDeadlineExceeded) || last == nil || !last.After(since) {
			return conn, err
		}
		since = *last
	}
}

// admit sends init its descriptors, unless the execution has been stopped.
func (r *relay) admit(conn *net.UnixConn) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := net.ErrClosed
	if r.stopped == 0 && !r.finished {
		_, _, err = conn.WriteMsgUnix([]byte{0}, unix.UnixRights(r.files...), nil)
	}
	if err != nil {
		return errors.Join(err, conn.Close())
	}
	r.conn = conn
	return nil
}

// signal passes a signal on to the task. A task that has not started never does.
func (r *relay) signal(signal syscall.Signal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn == nil {
		r.stopped = signal
		_ = r.listener.Close() // perhaps again
	} else {
		_, _ = r.conn.Write([]byte{byte(signal)}) // init may have exited
	}
	if r.conn == nil || signal == syscall.SIGKILL {
		r.limitRemoval()
	}
}

// limitRemoval ends the wait for the engine's command after a while.
func (r *relay) limitRemoval() {
	if r.removal == nil && !r.finished {
		r.removal = time.AfterFunc(removalTimeout, r.killCommand)
	}
}

// finish replaces the result of the engine's command, which has ended, by that of the task.
func (r *relay) finish(x *driverpb.Exited, program string) {
	r.mu.Lock()
	r.finished = true
	if r.removal != nil {
		r.removal.Stop()
	}
	conn, stopped := r.conn, r.stopped
	r.mu.Unlock()
	if r.listener != nil {
		_ = r.listener.Close() // perhaps again
	}
	if conn != nil { // the container may have outlived the command, and must not write after its result
		_, _ = conn.CloseWrite(), conn.SetReadDeadline(time.Now().Add(removalTimeout))
	}
	<-r.done
	x.CpuMs, x.PeakMemoryBytes = 0, 0
	if r.report != nil {
		x.CpuMs, x.PeakMemoryBytes, x.OutOfMemory = r.report.CPU.Milliseconds(), r.report.PeakMemory, r.report.OutOfMemory
	}
	switch {
	case r.report != nil && !r.report.Killed:
		x.ExitCode, x.Signal = int32(r.report.ExitCode), ""
	case conn != nil:
		x.ExitCode, x.Signal = -1, drivers.SignalName(syscall.SIGKILL)
	case r.timedOut:
		x.NotStarted, x.ExitCode, x.Signal = true, -1, ""
		x.Error = fmt.Sprintf("%s has started no container for %s: check that `%[1]s run` works", program, startTimeout)
	case stopped != 0:
		x.ExitCode, x.Signal = -1, drivers.SignalName(stopped)
	}
}
