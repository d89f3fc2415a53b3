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
	socket    *os.File
	cpuBefore time.Duration
	maxRSS    int64         // of the program, once it has exited
	ended     chan struct{} // closed with mu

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
	return receiveTask(socket)
}

// receiveTask receives the descriptors of a task on its socket.
func receiveTask(socket int) (*driverConn, descriptors, error) {
	fds, err := receiveFiles(socket, 4)
	if err != nil {
		return nil, descriptors{}, err
	}
	_ = unix.SetNonblock(socket, true) // so that closing it ends a read
	conn := &driverConn{socket: os.NewFile(uintptr(socket), "driver"), ended: make(chan struct{}), cpuBefore: childCPU()}
	return conn, descriptors{control: fds[0], stderr: fds[1], stdin: fds[2], stdout: fds[3]}, nil
}

func receiveFiles(socket, count int) (fds []int, err error) {
	rights, length := make([]byte, unix.CmsgSpace(4*count)), 0
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		_, length, _, _, err = unix.Recvmsg(socket, make([]byte, 1), rights, unix.MSG_CMSG_CLOEXEC)
	}
	if err != nil {
		return nil, err
	}
	if messages, _ := unix.ParseSocketControlMessage(rights[:length]); len(messages) == 1 {
		fds, _ = unix.ParseUnixRights(&messages[0])
	}
	if len(fds) != count {
		return nil, errors.New("it has no descriptors for this container")
	}
	return fds, nil
}

// childCPU returns the CPU time of all processes that have been reaped.
func childCPU() time.Duration {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_CHILDREN, &usage) // cannot fail
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// whileRunning calls f with the lock, and reports whether it has. After the task, its signals and limits must not reach the next one.
func (c *driverConn) whileRunning(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.ended:
		return false
	default:
		f()
		return true
	}
}

// runSignals passes the driver's signals to all processes of the task, and to stopped. It ends the container when the socket closes.
func (c *driverConn) runSignals(stopped chan<- os.Signal) {
	var meter procmem.Meter
	for b := make([]byte, 1); ; {
		if _, err := c.socket.Read(b); err != nil {
			c.whileRunning(func() { os.Exit(1) })
			return
		}
		if b[0] == sampleRequest {
			c.sendSample(&meter)
			continue
		}
		signal := syscall.Signal(b[0])
		c.whileRunning(func() {
			c.killed = c.killed || signal == syscall.SIGKILL
			select {
			case stopped <- signal:
			default:
			}
			_ = unix.Kill(-1, signal) // they may have exited
		})
	}
}

func (c *driverConn) sendSample(meter *procmem.Meter) {
	pids := proctree.List(1)[1:]
	s := sample{Busy: proctree.IsBusy(pids), Memory: meter.Measure(pids)}
	c.whileRunning(func() { _ = json.NewEncoder(c.socket).Encode(report{Sample: &s}) }) // if the driver is gone, the next read says so
}

// runMeter measures the task's memory, and kills it over a limit other than 0. A rootless engine may have no cgroups for that.
func (c *driverConn) runMeter(limit int64) {
	meter := procmem.Meter{Limit: limit}
	for next := procmem.FirstInterval; !meter.Exceeded; {
		select {
		case <-c.ended:
			return
		case <-time.After(next):
		}
		next = meter.Sample(func() []int { return proctree.List(1)[1:] })
		c.whileRunning(func() { c.meter, c.killed = meter, c.killed || meter.Exceeded })
	}
	c.whileRunning(func() { _ = unix.Kill(-1, unix.SIGKILL) }) // they may have exited
}

// finish kills what is left of the task, so that nothing writes after its result, and returns that.
func (c *driverConn) finish(exitCode int) report {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.ended)
	for {
		_ = unix.Kill(-1, unix.SIGKILL)
		if _, err := unix.Wait4(-1, nil, unix.WALL, nil); errors.Is(err, unix.ECHILD) {
			break
		}
	}
	return report{ExitCode: exitCode, Killed: c.killed, OutOfMemory: c.meter.Exceeded, CPU: childCPU() - c.cpuBefore,
		PeakMemory: max(c.meter.Peak, proctree.ChildPeak(c.maxRSS))}
}

func (c *driverConn) sendReport(r report) {
	_ = json.NewEncoder(c.socket).Encode(r) // otherwise the task counts as killed
	_ = c.socket.Close()
}
