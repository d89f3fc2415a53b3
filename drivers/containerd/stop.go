package containerd

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/containerd/containerd/api/services/tasks/v1"
	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/wait"
)

// killTimeout bounds one attempt to send a signal, for which runc starts a process.
const killTimeout = 30 * time.Second

// stopRequest holds the client's Stop requests for an execution.
type stopRequest struct {
	wake chan struct{} // capacity 1; notified on Stop

	mu     sync.Mutex
	signal syscall.Signal // 0 is none
	killAt time.Time
}

func newStopRequest() *stopRequest { return &stopRequest{wake: make(chan struct{}, 1)} }

// record records a Stop. Another Stop for the same execution can only bring SIGKILL forward.
func (s *stopRequest) record(req *driverpb.Stop, now time.Time) {
	signal := unix.SignalNum(req.GetSignal())
	if signal == 0 {
		signal = syscall.SIGTERM
	}
	grace := time.Duration(max(req.GetGraceMs(), 0)) * time.Millisecond
	if grace == 0 {
		signal = syscall.SIGKILL
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	killAt := now.Add(grace)
	if s.signal == 0 || signal == syscall.SIGKILL {
		s.signal = signal
	}
	if s.killAt.IsZero() || killAt.Before(s.killAt) {
		s.killAt = killAt
	}
	wait.Notify(s.wake)
}

// requestedSignal returns the first requested signal, 0 if there was none.
func (s *stopRequest) requestedSignal() syscall.Signal {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.signal
}

// due returns the signal that is due now, and the time of SIGKILL.
func (s *stopRequest) due(now time.Time) (syscall.Signal, time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.signal != 0 && !now.Before(s.killAt) {
		return syscall.SIGKILL, s.killAt
	}
	return s.signal, s.killAt
}

// signalState records the signals sent to a container.
type signalState struct {
	requested       syscall.Signal                    // the last delivered signal, as the client named it; 0 is none
	sent            syscall.Signal                    // the signal actually sent for it
	requestedBySent map[syscall.Signal]syscall.Signal // sent signal to requested signal: an earlier one may terminate the program
}

// deliver sends the due signal, once, and returns when to call it again; 0 is never.
func (d *signalState) deliver(ctx context.Context, conn *client.Client, e *execution, now time.Time) time.Duration {
	signal, killAt := e.stop.due(now)
	if signal == 0 || d.sent == syscall.SIGKILL {
		return 0
	}
	if signal != d.requested {
		send := signal
		if isFatal(signal) && isUnhandled(e.pid, signal) {
			send = syscall.SIGKILL
		}
		ctx, stop := context.WithTimeout(ctx, killTimeout)
		defer stop()
		_, err := conn.TaskService().Kill(ctx, &tasks.KillRequest{ContainerID: e.container, Signal: uint32(send)})
		if err != nil && !errdefs.IsNotFound(errgrpc.ToNative(err)) {
			return reconnectDelay
		}
		d.requested, d.sent = signal, send
		if d.requestedBySent == nil {
			d.requestedBySent = map[syscall.Signal]syscall.Signal{}
		}
		d.requestedBySent[send] = signal
	}
	if d.sent == syscall.SIGKILL {
		return 0
	}
	return max(time.Until(killAt), time.Millisecond)
}

// signalName names the signal that terminated a program. The shim reports it as 128 plus its number, but programs
// also exit with such codes. The code counts as a signal if the signal was sent, or if programs seldom use
// the code.
func (d *signalState) signalName(code uint32) string {
	if code <= 128 || code > 128+64 {
		return ""
	}
	signal := syscall.Signal(code - 128)
	if requested, ok := d.requestedBySent[signal]; ok {
		return unix.SignalName(requested)
	}
	switch signal {
	case syscall.SIGKILL, syscall.SIGSEGV, syscall.SIGABRT, syscall.SIGBUS, syscall.SIGFPE, syscall.SIGILL, syscall.SIGTRAP, syscall.SIGSYS:
		return unix.SignalName(signal)
	}
	return ""
}

// isFatal reports whether a signal terminates a program that does not handle it.
func isFatal(s syscall.Signal) bool {
	switch s {
	case syscall.SIGCHLD, syscall.SIGCONT, syscall.SIGURG, syscall.SIGWINCH, syscall.SIGSTOP, syscall.SIGTSTP, syscall.SIGTTIN,
		syscall.SIGTTOU:
		return false
	}
	return true
}

// isUnhandled reports whether a process neither catches, ignores nor blocks a signal. The kernel does not terminate a
// container's PID 1 with such a signal. Outside a container the signal would terminate the program, so the
// driver terminates it. The driver's own PID 1 blocks all signals and waits for them.
func isUnhandled(pid uint32, s syscall.Signal) bool {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return false
	}
	masks := 0
	for line := range strings.Lines(string(data)) {
		name, value, _ := strings.Cut(line, ":")
		if name != "SigCgt" && name != "SigIgn" && name != "SigBlk" {
			continue
		}
		mask, err := strconv.ParseUint(strings.TrimSpace(value), 16, 64)
		if err != nil || mask&(1<<(s-1)) != 0 {
			return false
		}
		masks++
	}
	return masks == 3
}

// kill stops an execution as if the client had requested SIGKILL.
func (e *execution) kill() { e.stop.record(&driverpb.Stop{}, time.Now()) }
