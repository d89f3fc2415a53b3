package containerd

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/internal/residue"
	"github.com/sheaf-run/agent/drivers/supervisor"
)

const (
	// readLen bounds one read of a program's output: a whole pipe.
	readLen = drivers.MaxLog
	// pipeDrainTimeout is how long a pipe may stay open after all processes of the program have exited: a program
	// in the host's network may have passed it to a process outside.
	pipeDrainTimeout = time.Second
	// maxLateBytes bounds the bytes read from the pipes after that time. The program's own output in them, which
	// may wait for a slow client, is less. A process outside may print forever.
	maxLateBytes = 8 << 20
)

// execute runs an execution in the container, on the worker's thread.
func (w *worker) execute(j *job) {
	j.home.attach()
	placed, err := attachMounts(j.mounts, j.e.dir)
	if err == nil {
		w.runProgram(j)
	} else {
		j.failStart(err)
	}
	if !j.reusable {
		return
	}
	if err := w.reset(j.mounts[:placed], j.home); err != nil {
		j.reusable = false
		slog.Debug("container not reused", "container", w.container, "execution", j.e.id, "error", err)
	}
}

// runProgram has the supervisor run the execution's program.
func (w *worker) runProgram(j *job) {
	e := j.e
	var out, errs [2]int
	if err := unix.Pipe2(out[:], unix.O_CLOEXEC); err != nil {
		j.failStart(fmt.Errorf("create a pipe: %w", err))
		return
	}
	if err := unix.Pipe2(errs[:], unix.O_CLOEXEC); err != nil {
		closeAll(out[:]...)
		j.failStart(fmt.Errorf("create a pipe: %w", err))
		return
	}
	user := w.user
	for _, fd := range []int{out[1], errs[1]} { // lets a user other than root open /dev/stdout
		if err := unix.Fchown(fd, int(user.UID), int(user.GID)); err != nil {
			closeAll(out[0], out[1], errs[0], errs[1])
			j.failStart(fmt.Errorf("give its pipes to the image's user: %w", err))
			return
		}
	}
	w.group.Reset()
	e.startTime = time.Now()
	env := slices.DeleteFunc(w.template.env(w.hostname, e.start.GetEnv()), func(v string) bool {
		return slices.ContainsFunc(w.deviceEnv, func(d string) bool { return strings.HasPrefix(v, d[:strings.IndexByte(d, '=')+1]) })
	})
	stdout, stderr := e.logs.Or(out[1], errs[1])
	err := w.conn.Start(&supervisor.Program{
		Args: w.template.args(e.conf), Env: append(env, w.deviceEnv...), Dir: e.dir,
		UID: user.UID, GID: user.GID, Groups: user.AdditionalGids, AwaitBackground: e.start.GetAwaitBackground() && e.logs == nil,
		BackgroundTimeoutMs: e.start.GetBackgroundTimeoutMs(),
	}, stdout, stderr)
	e.logs.Close() // so that the client sees their end
	closeAll(out[1], errs[1])
	if _, rejected := errors.AsType[*supervisor.RefusedError](err); rejected {
		closeAll(out[0], errs[0])
		j.failStart(err)
		return
	}
	e.probe.Store(new(drivers.Probe(w.group.Sample)))
	f := &runningProgram{w: w, e: e, pipes: [2]int{out[0], errs[0]}}
	if e.logs == nil {
		defer w.group.WatchOOM(w.lastEvents, e.kill)()
	}
	if err == nil {
		err = f.follow()
	}
	f.close()
	switch {
	case f.startErr != nil:
		j.failStart(f.startErr)
	case errors.Is(err, supervisor.ErrUnread) && !f.started:
	default:
		if err == nil && f.end.Killed && f.end.Status == 0 && e.logs == nil {
			w.session.emit(&driverpb.Event{Body: &driverpb.Event_Log{Log: &driverpb.Log{Execution: e.id, Stderr: true,
				Data: []byte(drivers.LeftoversNotice)}}})
		}
		j.exited = f.report(err)
		j.exitedCleanly = err == nil
		j.reusable = err == nil && f.residue() == ""
		if !j.reusable {
			slog.Debug("container not reused", "container", w.container, "execution", e.id, "left", f.residue(), "error", err)
		}
	}
}

func closeAll(fds ...int) {
	for _, fd := range fds {
		_ = unix.Close(fd)
	}
}

// runningProgram is a program that is running or has just ended.
type runningProgram struct {
	w     *worker
	e     *execution
	pipes [2]int // stdout, stderr; -1 at their end

	started   bool
	startErr  error
	end       *supervisor.End
	endTime   time.Time
	pipesOpen bool // its pipes were still open after all its processes had exited
	limitHit  struct{ memory, pids bool }
}

// follow forwards output until the program and its pipes have ended. An error means that the supervisor has
// ended.
func (f *runningProgram) follow() error {
	defer f.e.window.Open()
	var done chan struct{}
	defer func() {
		if done != nil {
			close(done)
		}
	}()
	for f.end == nil && f.startErr == nil {
		news, _, err := f.poll(-1)
		if err != nil {
			f.endTime = time.Now()
			return err
		}
		if news.Began {
			f.started = true
			started := &driverpb.Started{Execution: f.e.id}
			if f.e.logs != nil {
				started.Cgroup = f.w.group.Path()
			}
			f.w.session.emit(&driverpb.Event{Body: &driverpb.Event_Started{Started: started}})
			done = make(chan struct{})
			f.w.session.wg.Go(func() { f.w.forwardSignals(f.e, done) })
		}
		f.startErr, f.end = news.Refused, news.End
	}
	f.endTime = time.Now()
	f.e.window.Open()
	lateBytes := 0
	for deadline := f.endTime.Add(pipeDrainTimeout); f.pipes != [2]int{-1, -1}; {
		left := max(time.Until(deadline), 0)
		_, n, err := f.poll(int((left + time.Millisecond - 1).Milliseconds()))
		if err != nil {
			return err
		}
		if left > 0 {
			continue
		}
		lateBytes += n
		if n < 0 || lateBytes > maxLateBytes {
			f.pipesOpen = true
			break
		}
	}
	return nil
}

// poll waits for output or supervisor events, at most ms milliseconds; -1 waits forever. It reads output first, so that
// none comes after the event of the program's exit. It returns the number of output bytes, or -1 if there was
// neither output nor its end.
func (f *runningProgram) poll(ms int) (news supervisor.News, bytes int, err error) {
	fds := [3]unix.PollFd{
		{Fd: int32(f.pipes[0]), Events: unix.POLLIN}, // poll ignores -1
		{Fd: int32(f.pipes[1]), Events: unix.POLLIN},
		{Fd: int32(f.w.conn.FD()), Events: unix.POLLIN},
	}
	switch {
	case f.end != nil:
		fds[2].Fd = -1 // no more events follow
	case !f.started:
		fds[0].Fd, fds[1].Fd = -1, -1 // send Started before any output
	}
	if _, err := unix.Poll(fds[:], ms); errors.Is(err, unix.EINTR) {
		return news, 0, nil
	} else if err != nil {
		panic("poll of pipes: " + err.Error()) // only invalid descriptors fail
	}
	if fds[2].Revents != 0 {
		if news, err = f.w.conn.Read(); err != nil {
			return news, 0, err
		}
	}
	bytes = -1
	for i := range f.pipes {
		if fds[i].Revents != 0 && f.pipes[i] >= 0 {
			bytes = max(bytes, 0) + f.forward(i)
		}
	}
	return news, bytes, nil
}

// forward reads once from a readable pipe and returns the number of bytes.
func (f *runningProgram) forward(i int) int {
	n, err := unix.Read(f.pipes[i], f.w.buf)
	if errors.Is(err, unix.EINTR) {
		return 0
	}
	if err != nil || n == 0 {
		_ = unix.Close(f.pipes[i])
		f.pipes[i] = -1
		return 0
	}
	s := f.w.session
	if f.e.window.Take(s.clientCtx, int64(n)) != nil {
		return n // the event stream is closed
	}
	s.emit(&driverpb.Event{Body: &driverpb.Event_Log{Log: &driverpb.Log{Execution: f.e.id, Stderr: i == 1,
		Data: append([]byte(nil), f.w.buf[:n]...)}}})
	return n
}

func (f *runningProgram) close() {
	for _, fd := range f.pipes {
		if fd >= 0 {
			_ = unix.Close(fd)
		}
	}
}

// forwardSignals delivers the signals of Stop until done. If the supervisor cannot terminate a killed program, it terminates the
// container.
func (w *worker) forwardSignals(e *execution, done <-chan struct{}) {
	var sent syscall.Signal
	closing := w.session.ctx.Done()
	for {
		signal, killAt := e.stop.due(time.Now())
		if closing == nil {
			signal = syscall.SIGKILL
		}
		var timeout <-chan time.Time
		if signal != 0 && signal != sent {
			_ = w.conn.Signal(signal) // a supervisor that has gone is noticed by its reader
			sent = signal
		}
		switch {
		case sent == syscall.SIGKILL:
			e.window.Open()
			timeout = time.After(killTimeout)
		case sent != 0:
			timeout = time.After(max(time.Until(killAt), time.Millisecond))
		}
		select {
		case <-e.stop.wake:
		case <-closing:
			closing = nil
		case <-timeout:
			if sent == syscall.SIGKILL {
				w.session.driver.cleanup(w.session.clientCtx, w.container)
				return
			}
		case <-done:
			return
		}
	}
}

// report returns the Exited of an exited program; err is the reason why its result is unknown.
func (f *runningProgram) report(err error) *driverpb.Exited {
	x := &driverpb.Exited{ExitCode: -1, StartedUnixMs: f.e.startTime.UnixMilli(), DurationMs: f.endTime.Sub(f.e.startTime).Milliseconds()}
	failed := true
	if err != nil {
		x.Signal, x.Error = unix.SignalName(unix.SIGKILL), err.Error()
	} else {
		status := syscall.WaitStatus(f.end.Status)
		if status.Signaled() {
			x.Signal = drivers.SignalName(status.Signal())
		} else {
			x.ExitCode = int32(status.ExitStatus())
			failed = x.ExitCode != 0
		}
		x.CpuMs = (f.end.CPU + time.Millisecond - 1).Milliseconds()
		x.PeakMemoryBytes = f.end.MaxRSS
	}
	if peak := f.w.group.Peak(); peak > 0 {
		x.PeakMemoryBytes = peak
	}
	now := f.w.group.Events()
	f.limitHit.memory, f.limitHit.pids = now.OOMKills > f.w.lastEvents.OOMKills, now.PidsMax > f.w.lastEvents.PidsMax
	f.w.lastEvents = now
	x.OutOfMemory, x.OutOfPids = f.limitHit.memory, failed && f.limitHit.pids
	if x.GetOutOfMemory() || x.GetOutOfPids() {
		x.Error = ""
	}
	return x
}

// residue returns the program's traces in the container, "" if there are none.
func (f *runningProgram) residue() string {
	switch {
	case f.end == nil:
		return "unknown state"
	case f.limitHit.memory:
		return "memory limit hit"
	case f.limitHit.pids:
		return "pids limit hit"
	case f.pipesOpen:
		return "open pipes"
	case !residue.Matters(f.end.Left, f.w.hostNetwork):
		return ""
	}
	return f.end.Left
}

// failStart records that the program did not start, which leaves the container unchanged.
func (j *job) failStart(err error) {
	j.exited, j.reusable, j.exitedCleanly = notStarted(err), true, true
}
