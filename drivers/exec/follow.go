package exec

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/background"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/proctree"
)

// pipeDrainTimeout is how long a pipe may stay open after the program and all its known descendants have exited.
// Only if the driver is unprivileged can another process still hold it. A test sets it.
var pipeDrainTimeout = time.Second

// maxLateBytes bounds the bytes read from the pipes after that time. The program's own output in them, which may
// wait for a slow client, is less. Orphans may print forever.
const maxLateBytes = 8 << 20

// follow forwards a program's output until it exits, terminates its leftover processes, and fills in its result.
func (t *slot) follow(e *execution, c *child, x *driverpb.Exited) {
	ended := t.followInline(e, c)
	if !ended {
		t.sendStarted(e, c)
		if t.group != nil && e.start.GetWorker() == nil {
			defer t.group.WatchOOM(t.lastEvents, e.killChild)()
		}
	}
	watched := !ended && t.waiter != nil && t.waiter.watch(c)
	for !ended {
		ms := -1
		watched = watched && t.waiter.wait()
		if watched {
			ms = 0
		}
		_, ended = t.poll(e, c, ms)
	}
	c.closeWriters()
	c.waiter.unwatch(c.pidfd)
	closeFD(c.pidfd)
	c.pidfd = -1
	status, usage, err := e.wait(c.pid)
	if (c.inPlace || e.start.GetAwaitBackground()) && e.start.GetWorker() == nil && !t.isElsewhere(c) {
		if failure := t.awaitBackground(e, c); status == 0 {
			status = failure // its files may be incomplete, so it has not succeeded
		}
	}
	if c.sampler != nil {
		x.PeakMemoryBytes, x.OutOfMemory = c.sampler.stop()
	}
	if err == nil && status == 0 && e.start.GetWorker() == nil && t.hasLeftover(e, c, func(int) bool { return true }) {
		notice := drivers.LeftoversNotice
		if t.hasLeftover(e, c, writesOut) {
			status, notice = background.ExitCode<<8, killedWriter
		}
		defer t.sendLog(e, c, true, []byte(notice))
	}
	c.orphansLeft = !t.killLeftovers(e, c) || c.orphansLeft
	e.window.Open()
	lateBytes := 0
	for deadline := time.Now().Add(pipeDrainTimeout); c.pipes != [2]int{-1, -1} && lateBytes < maxLateBytes; {
		left := max(time.Until(deadline), 0)
		n, _ := t.poll(e, c, int((left + time.Millisecond - 1).Milliseconds()))
		if left > 0 {
			continue
		}
		if n < 0 {
			break
		}
		lateBytes += n
	}
	for i := range c.pipes {
		c.close(i)
	}
	t.fillExited(e, x, status, &usage, err)
}

// sendStarted sends a program's Started, once. For a short program it goes with the next event, so that the client wakes up
// only once.
func (t *slot) sendStarted(e *execution, c *child) {
	if !c.startedSent {
		c.startedSent = true
		started := &driverpb.Started{Execution: e.start.GetExecution()}
		if t.group != nil && e.start.GetWorker() != nil {
			started.Cgroup = t.group.Path()
		}
		t.session.send(&driverpb.Event{Body: &driverpb.Event_Started{Started: started}})
	}
}

// inlineWait is how long a slot's thread may wait for a new program by itself.
const inlineWait = 20 * time.Millisecond

// followInline follows a new program without the waiter, which takes four more context switches, and reports whether it has
// ended. The thread keeps one of Go's processors meanwhile.
func (t *slot) followInline(e *execution, c *child) (ended bool) {
	if !t.mayBlock || e.start.GetWorker() != nil || t.session.oversubscribed() {
		return false
	}
	for !ended && time.Since(c.startTime) < inlineWait {
		_, ended = t.poll(e, c, int(inlineWait.Milliseconds()))
	}
	return ended
}

// poll waits for output or the program's exit, at most ms milliseconds; -1 waits forever. It reads the
// available output. It returns the number of bytes, or -1 if there was neither output nor its end, and
// whether the program has exited.
func (t *slot) poll(e *execution, c *child, ms int) (bytes int, ended bool) {
	fds := [3]unix.PollFd{
		{Fd: int32(c.pipes[0]), Events: unix.POLLIN}, // poll ignores -1
		{Fd: int32(c.pipes[1]), Events: unix.POLLIN},
		{Fd: int32(c.pidfd), Events: unix.POLLIN},
	}
	n, err := unix.Poll(fds[:], ms)
	if err != nil && err != unix.EINTR {
		panic("poll of pipes: " + err.Error()) // only invalid descriptors fail
	}
	if err != nil { // interrupted by a signal
		return 0, false
	}
	bytes = -1
	for i := range c.pipes {
		if fds[i].Revents != 0 && c.pipes[i] >= 0 {
			bytes = max(bytes, 0) + t.read(e, c, i)
		}
	}
	return bytes, n > 0 && fds[2].Revents != 0
}

// read reads once from a readable pipe and returns the number of bytes.
func (t *slot) read(e *execution, c *child, i int) int {
	n, err := unix.Read(c.pipes[i], t.buf)
	if err == unix.EINTR {
		return 0
	}
	if err != nil || n == 0 {
		c.close(i)
		return 0
	}
	t.sendLog(e, c, i == 1, t.buf[:n])
	return n
}

// sendLog sends a copy of a program's output.
func (t *slot) sendLog(e *execution, c *child, stderr bool, data []byte) {
	t.sendStarted(e, c)
	if e.window.Take(t.session.ctx, int64(len(data))) != nil {
		return // the event stream is closed
	}
	t.session.send(&driverpb.Event{Body: &driverpb.Event_Log{Log: &driverpb.Log{
		Execution: e.start.GetExecution(), Stderr: stderr, Data: append([]byte(nil), data...),
	}}})
}

// closeFD closes a descriptor without unwritten data.
func closeFD(fd int) { _ = unix.Close(fd) }

func (c *child) closeWriters() {
	closeFD(c.writers[0])
	closeFD(c.writers[1])
}

func (c *child) close(i int) {
	if c.pipes[i] >= 0 {
		c.waiter.unwatch(c.pipes[i])
		closeFD(c.pipes[i])
		c.pipes[i] = -1
	}
}

func (t *slot) fillExited(e *execution, x *driverpb.Exited, status syscall.WaitStatus, usage *syscall.Rusage, err error) {
	x.CpuMs = (usage.Utime.Nano() + usage.Stime.Nano() + int64(time.Millisecond) - 1) / int64(time.Millisecond)
	x.PeakMemoryBytes = max(x.PeakMemoryBytes, proctree.ChildPeak(usage.Maxrss))
	failed := true
	switch {
	case err != nil:
		x.Error = "wait for the program: " + err.Error()
	case status.Signaled():
		x.Signal = drivers.SignalName(status.Signal())
	default:
		x.ExitCode = int32(status.ExitStatus())
		failed = x.ExitCode != 0
	}
	if t.group == nil {
		return
	}
	if peak := t.group.Peak(); peak > 0 {
		x.PeakMemoryBytes = peak
	}
	now := t.group.Events()
	x.OutOfMemory = now.OOMKills > t.lastEvents.OOMKills
	x.OutOfPids = failed && now.PidsMax > t.lastEvents.PidsMax
	t.lastEvents = now
}
