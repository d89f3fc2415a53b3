package worker

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/client/driver"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/workerproc"
	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/launcher"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// protocolMount is where a worker finds its FIFOs, if it may not see the host's files.
	protocolMount = "/run/sheaf-worker"
	// maxStartLog is how much of the end of a start's output is kept. Progress bars may print without end.
	maxStartLog = 256 << 10
	// maxLateOutput is how much of each stream is kept after the last reply. It is held in memory.
	maxLateOutput = 4 << 20
	// shutdownGrace is how long idle workers may take to exit when the client does. It is the default of kill_timeout.
	shutdownGrace = 5 * time.Second
)

// workerProcess is the process of a worker. It is an execution of the driver, but not of the core. Its goroutine runs the protocol.
type workerProcess struct {
	slot     *workerSlot
	run      *execution.Run // for which it was started
	driver   *driver.Driver
	digest   string
	programs [sha256.Size]byte // of its run, so from before it started
	start    *driverpb.Start
	mounts   []*driverpb.Mount // without the one for the protocol
	env      map[string]bool   // NAME=value
	conn     *workerproc.Conn

	requests chan *workerRequest // has space for one; closed by endRequests
	started  chan string         // gets its cgroup, or ""
	traces   chan []byte         // gets the reply to each Cut
	idle     atomic.Bool
	overdue  atomic.Bool   // its time to exit has passed
	gone     chan struct{} // closed when exited is set
	exited   *driverpb.Exited

	// Owned by the loop.
	ready, closing bool
	failed         bool // it gets no more requests, and processEnded follows
	lost           bool // with its driver
	handled        int  // requests
	lastOutput     []byte

	// Owned by the goroutine.
	group    *cgroup.Group // nil if it has none
	oomKills int64
}

// startProcess starts a process in a slot. s would start x as a plain task.
func (w *Worker) startProcess(slot *workerSlot, x *execution.Execution, s *driverpb.Start) (err error) {
	d, dir := runState(x.Run), slot.space.Dir
	w.processCount++
	p := &workerProcess{slot: slot, run: x.Run, driver: d.driverState.driver, digest: d.digest, start: s, mounts: s.Mounts,
		programs: d.programs, env: map[string]bool{}, requests: make(chan *workerRequest, 1), started: make(chan string, 1),
		traces: make(chan []byte, 1), gone: make(chan struct{})}
	if err = slot.space.Create(ensureTask(x).space, s.Mounts); err == nil {
		err = slot.space.Chown(ensureTask(x).space, d.user)
	}
	if err == nil {
		p.conn, err = workerproc.Listen(dir)
	}
	if err != nil {
		return errors.Join(err, slot.space.Remove())
	}
	s.Execution, s.WorkDir = fmt.Sprintf("%s.worker.%d", x.Run.ID, w.processCount), slot.space.Scratch
	s.Share = s.Execution // in a kept container, no process copies the program's output
	s.Worker = &driverpb.Worker{Stdout: filepath.Join(dir, workerproc.StdoutPath), Stderr: filepath.Join(dir, workerproc.StderrPath)}
	protocol := filepath.Join(dir, workerproc.ProtocolDir)
	if !d.driverState.hostPaths && (len(s.Mounts) > 0 || d.job.Task.Driver != "exec" || d.isolated) {
		s.Mounts = append(slices.Clip(s.Mounts), &driverpb.Mount{Source: protocol, Target: protocolMount, ReadOnly: true})
		protocol = protocolMount
	} else if d.isolated {
		expose(s, dir)
	}
	s.Env = slices.DeleteFunc(s.Env, d.task.Varies)
	for _, v := range s.Env {
		p.env[v] = true
	}
	if _, set := d.job.Task.Env["PYTHONUNBUFFERED"]; !set { // what stays in a buffer would end up in the log of another partition
		s.Env = append(s.Env, "PYTHONUNBUFFERED=1")
	}
	s.Env = append(s.Env, "SHEAF_EXECUTION_ID="+s.Execution, sheaf.WorkerInVariable+"="+path.Join(protocol, path.Base(workerproc.InPath)),
		sheaf.WorkerOutVariable+"="+path.Join(protocol, path.Base(workerproc.OutPath)))
	slices.Sort(s.Env)
	slot.process, w.processes[s.Execution], x.Worker.OutlivesRun = p, p, outlivesRun(x)
	p.driver.Send(&driverpb.Command{Body: &driverpb.Command_Start{Start: proto.CloneOf(s)}})
	timeout := time.Duration(d.job.Task.Worker.StartTimeout)
	w.jobs.Go(func() { w.runProcess(p, timeout) })
	return nil
}

// endRequests lets the process see the end of its requests, after the current one.
func (p *workerProcess) endRequests() {
	if !p.closing {
		p.closing = true
		close(p.requests)
	}
}

func (p *workerProcess) signal(name string, grace time.Duration) {
	stop := &driverpb.Stop{Execution: p.start.Execution, Signal: name, GraceMs: grace.Milliseconds()}
	p.driver.Send(&driverpb.Command{Body: &driverpb.Command_Stop{Stop: stop}})
}

// processEvent handles a driver's event if it belongs to the process of a worker, and reports whether it did.
func (w *Worker) processEvent(ev *driverpb.Event) bool {
	if p := w.processes[ev.GetStarted().GetExecution()]; p != nil {
		select {
		case p.started <- ev.GetStarted().GetCgroup():
		default: // a driver sends it once
		}
		return true
	}
	if p := w.processes[ev.GetTraced().GetExecution()]; p != nil {
		select {
		case p.traces <- ev.GetTraced().GetTrace():
		default: // a driver sends one for each Cut
		}
		return true
	}
	p := w.processes[ev.GetExited().GetExecution()]
	if p != nil {
		runState(p.run).tracing.noteAbort(ev.GetExited())
		p.setExited(ev.GetExited())
	}
	return p != nil
}

func (p *workerProcess) setExited(x *driverpb.Exited) {
	if p.exited == nil {
		p.exited = x
		close(p.gone)
		p.conn.Interrupt(0)
	}
}

// runProcess is the goroutine of a process.
func (w *Worker) runProcess(p *workerProcess, startTimeout time.Duration) {
	defer context.AfterFunc(w.ctx, func() { p.conn.Interrupt(p.shutdownDelay()) })()
	var output []byte
	begin, timer := time.Now(), time.AfterFunc(startTimeout, func() { p.signal("SIGKILL", 0) })
	hasStdout := false
	err := p.conn.AwaitReady(func(stderr bool, data []byte) {
		hasStdout = hasStdout || !stderr
		output = append(output, data...)
		if len(output) > 2*maxStartLog {
			output = append(output[:0], output[len(output)-maxStartLog:]...)
		}
	})
	if !timer.Stop() {
		err = fmt.Errorf(`the worker did not write {"ready":1} to $SHEAF_WORKER_OUT within its start_timeout of %v`, startTimeout)
	}
	if err == nil {
		startLog, load := output, time.Since(begin)
		output = nil
		if hasStdout {
			startLog = append([]byte("what a worker prints before it is ready belongs to no item, so its stdout is here:\n"), startLog...)
		}
		w.openGroup(p)
		w.post(func() { w.processReady(p, startLog, load) })
		err = w.serveRequests(p)
	}
	failure := ""
	if err != nil && w.awaitKill(p) {
		failure = err.Error()
		if errors.Is(err, workerproc.ErrExited) {
			failure = describeExit(p.exited)
		}
	}
	p.conn.Close()
	if p.group != nil {
		p.group.Close()
	}
	if err := p.slot.space.Remove(); err != nil {
		w.log.Warn("cannot remove the directories of a worker", "run", p.run.ID, "error", err)
	}
	w.post(func() { w.processEnded(p, output, failure) })
}

// openGroup opens the cgroup of a process that is ready.
func (w *Worker) openGroup(p *workerProcess) {
	var err error
	select {
	case name := <-p.started:
		if name != "" {
			p.group, err = cgroup.Existing(name, 0)
		}
	case <-p.gone:
	case <-w.ctx.Done():
	}
	if p.group != nil {
		p.oomKills = p.group.Events().OOMKills
	} else if err != nil {
		w.log.Warn("cannot watch the memory of a worker", "run", p.run.ID, "error", err)
	}
}

// shutdownDelay returns how long the shutdown of the client waits for the process.
func (p *workerProcess) shutdownDelay() time.Duration {
	if p.idle.Load() {
		return shutdownGrace
	}
	return 0
}

// serveRequests serves requests until the process has ended, or must be killed for the returned error.
func (w *Worker) serveRequests(p *workerProcess) error {
	for {
		p.idle.Store(true)
		select {
		case q, ok := <-p.requests:
			if !ok {
				w.finishProcess(p)
				return nil
			}
			p.idle.Store(false)
			if err := w.serveRequest(p, q); err != nil {
				return err
			}
		case <-p.gone:
			w.readLateOutput(p)
			return w.rejectRequests(p)
		case <-w.ctx.Done():
			w.readLateOutput(p)
			return nil
		}
	}
}

// rejectRequests handles the exit of an idle process, for which the loop may just be sending a request.
func (w *Worker) rejectRequests(p *workerProcess) error {
	_ = w.call(w.ctx, func() { // fails only at the shutdown
		p.failed = true
		select {
		case q, ok := <-p.requests:
			if ok {
				w.requestEnded(p, q.x, nil, false)
			}
		default:
		}
	})
	return workerproc.ErrExited
}

// finishProcess waits for the exit of a process that has no more requests.
func (w *Worker) finishProcess(p *workerProcess) {
	w.readLateOutput(p)
	select {
	case <-p.gone:
	case <-w.ctx.Done():
	}
}

// readLateOutput ends the requests of a process, and reports what it prints from then on. That belongs to no partition.
func (w *Worker) readLateOutput(p *workerProcess) {
	var late launcher.LateOutput
	closed := p.conn.Finish(func(isStderr bool, data []byte) {
		stream := &late.Stdout
		if isStderr {
			stream = &late.Stderr
		}
		n := min(len(data), maxLateOutput-len(*stream))
		*stream, late.Lost = append(*stream, data[:n]...), late.Lost+len(data)-n
	})
	select {
	case <-p.gone:
		late.Killed = p.overdue.Load()
	default:
		late.Killed = p.overdue.Load() || !closed
	}
	if w.cfg.OnLateOutput != nil {
		w.cfg.OnLateOutput(late)
	} else if len(late.Stdout) > 0 {
		w.log.Warn("a worker printed to stdout after its last reply", "run", p.run.ID, "remedy", "flush before each reply")
	}
}

// awaitKill kills a process unless it has exited, and waits for that. It reports false if the client shuts down first.
func (w *Worker) awaitKill(p *workerProcess) bool {
	p.signal("SIGKILL", 0)
	select {
	case <-p.gone:
		return true
	case <-w.ctx.Done():
		return false
	}
}

// describeExit says why a process ended before it read a request.
func describeExit(x *driverpb.Exited) string {
	switch {
	case x.NotStarted:
		return x.Error
	case x.OutOfMemory:
		return "the worker was killed over its memory limit (raise resources.memory)"
	case x.Signal != "":
		return "the worker was ended by " + x.Signal
	}
	return fmt.Sprintf("the worker exited with code %d before it read a request from $SHEAF_WORKER_IN", x.ExitCode)
}
