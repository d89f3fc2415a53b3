package containerexec

import (
	"encoding/json"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/internal/procmem"
	"github.com/sheaf-run/agent/drivers/proctree"
)

// driverConn is init's end of the socket of a [relay].
type driverConn struct {
	socket *os.File

	mu     sync.Mutex
	meter  procmem.Meter
	killed bool
}

// connectToDriver receives init's descriptors.
func connectToDriver(path string) (*driverConn, descriptors, error) {
	if os.Getpid() != 1 { // only then does kill(-1) mean the container
		return nil, descriptors{}, errors.New("the container has no PID namespace of its own")
	}
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		err = unix.Connect(socket, &unix.SockaddrUnix{Name: path})
	}
	if err != nil {
		return nil, descriptors{}, err
	}
	const count = 4
	rights := make([]byte, unix.CmsgSpace(4*count))
	_, length, _, _, err := unix.Recvmsg(socket, make([]byte, 1), rights, unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return nil, descriptors{}, err
	}
	var fds []int
	if messages, _ := unix.ParseSocketControlMessage(rights[:length]); len(messages) == 1 {
		fds, _ = unix.ParseUnixRights(&messages[0])
	}
	if len(fds) != count {
		return nil, descriptors{}, errors.New("it has no descriptors for this container")
	}
	conn := &driverConn{socket: os.NewFile(uintptr(socket), path)}
	return conn, descriptors{control: fds[0], stderr: fds[1], stdin: fds[2], stdout: fds[3]}, nil
}

// runSignals passes the driver's signals to all processes of the task, and to stopped. It ends the container when the socket closes.
func (c *driverConn) runSignals(stopped chan<- os.Signal) {
	var meter procmem.Meter
	for b := make([]byte, 1); ; {
		if _, err := c.socket.Read(b); err != nil {
			os.Exit(1)
		}
		if b[0] == sampleRequest {
			c.sendSample(&meter)
			continue
		}
		signal := syscall.Signal(b[0])
		c.mu.Lock()
		c.killed = c.killed || signal == syscall.SIGKILL
		c.mu.Unlock()
		select {
		case stopped <- signal:
		default:
		}
		_ = unix.Kill(-1, signal) // they may have exited
	}
}

func (c *driverConn) sendSample(meter *procmem.Meter) {
	pids := proctree.List(1)[1:]
	s := sample{Busy: proctree.IsBusy(pids), Memory: meter.Measure(pids)}
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = json.NewEncoder(c.socket).Encode(report{Sample: &s}) // if the driver is gone, the next read says so
}

// runMeter measures the task's memory, and kills it over a limit other than 0. A rootless engine may have no cgroups for that.
func (c *driverConn) runMeter(limit int64) {
	meter := procmem.Meter{Limit: limit}
	for next := procmem.FirstInterval; !meter.Exceeded; {
		time.Sleep(next)
		next = meter.Sample(func() []int { return proctree.List(1)[1:] })
		c.mu.Lock()
		c.meter, c.killed = meter, c.killed || meter.Exceeded
		c.mu.Unlock()
	}
	_ = unix.Kill(-1, unix.SIGKILL) // they may have exited
}

// sendReport kills what is left of the task, so that nothing writes after its result, and sends that.
func (c *driverConn) sendReport(exitCode int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		_ = unix.Kill(-1, unix.SIGKILL)
		if _, err := unix.Wait4(-1, nil, 0, nil); errors.Is(err, unix.ECHILD) {
			break
		}
	}
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_CHILDREN, &usage) // cannot fail
	r := report{ExitCode: exitCode, Killed: c.killed, OutOfMemory: c.meter.Exceeded,
		CPU: time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), PeakMemory: max(c.meter.Peak, proctree.ChildPeak(usage.Maxrss))}
	_ = json.NewEncoder(c.socket).Encode(r) // otherwise the task counts as killed
}
