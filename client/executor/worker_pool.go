package executor

import (
	"fmt"
	"strings"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxFailedStarts is how many starts of a run's workers may fail in a row before the node rejects the run.
	maxFailedStarts = 3
	// maxStartMessage is how much of a failed start's output is in the error. It leaves space for the rest of a message.
	maxStartMessage = execution.MaxMessage - 400
)

// workerPool runs the executions of tasks with a worker block, in processes that serve one partition after another.
type workerPool struct {
	cfg   *Config
	loop  *loop.Loop
	link  *uplink.Link
	logs  *taskLogs
	exits *exitHandler

	processes map[string]*workerProcess // by the driver's ID of each
	started   int                       // processes so far
}

// workerSlot is the executor's state for one reservation, an [execution.Worker]. Its process may be replaced.
type workerSlot struct {
	reservation *execution.Worker
	space       *sandbox.WorkerSpace
	process     *workerProcess       // nil if there is none
	waiting     *execution.Execution // for the process to become ready, or to exit
	startLog    []byte               // output of starts, for the stderr of the next execution
	stopping    bool                 // free the reservation when the process exits
}

// workerHistory is what has happened to the workers of one run on this node.
type workerHistory struct {
	failedStarts int   // in a row
	startErr     error // set at maxFailedStarts
}

// slot returns the slot of an execution that has a worker.
func (w *workerPool) slot(x *execution.Execution) *workerSlot {
	if x.Worker.Data == nil {
		x.Worker.Data = &workerSlot{reservation: x.Worker, space: w.cfg.Spaces.NewWorkerSpace()}
	}
	return x.Worker.Data.(*workerSlot)
}

// checkWorkers returns an error if the run has workers that cannot run here. Its driver is open.
func (d *runData) checkWorkers() error {
	if d.job.Task.Worker != nil && d.driver.LacksWorkers() {
		return sheaf.Unavailable.Errorf("driver %q of this node does not support workers", d.driver.Name).WithHint("update its plugin")
	}
	return d.workers.startErr
}

// start sends x to its worker process. If none is ready, x waits, and start is called again. taskStart describes x as an ordinary task.
func (w *workerPool) start(x *execution.Execution, taskStart *driverpb.Start) {
	slot := w.slot(x)
	p := slot.process
	if p != nil && !p.failed && !p.matches(x, taskStart) {
		p.close()
	}
	if p != nil && p.acceptsRequests() {
		w.writeStartLog(slot, x)
		p.requests <- newWorkerRequest(x, taskStart, p.handled == 0)
		return
	}
	w.loop.Core.AwaitWorker(x)
	slot.waiting = x
	ensureTask(x).unstage = func() { w.cancelWait(slot, x) }
	switch {
	case p != nil: // it will become ready, or end
	case runState(x.Run).workers.startErr != nil:
		w.resume(slot)
	default:
		if err := w.startProcess(slot, x, taskStart); err != nil {
			w.startFailed(x.Run, err.Error())
			w.resume(slot)
		}
	}
}

// cancelWait ends the wait of x for its worker. A process that is still starting is killed.
func (w *workerPool) cancelWait(slot *workerSlot, x *execution.Execution) {
	if slot.waiting != x {
		return
	}
	if slot.process != nil && !slot.process.ready {
		slot.process.kill()
	}
	w.abandon(slot)
}

// resume starts the execution that waits in a slot again.
func (w *workerPool) resume(slot *workerSlot) {
	x := slot.waiting
	switch {
	case x == nil:
	case runState(x.Run).workers.startErr != nil:
		w.loop.Core.Close(x.Run) // the next preparation reports the error, and the servers end the execution at no cost
		w.abandon(slot)
	default:
		slot.waiting = nil
		w.loop.Core.Staged(x, w.loop.Now)
	}
}

// abandon returns the waiting execution to the core. It will not run, but keeps the output of the starts.
func (w *workerPool) abandon(slot *workerSlot) {
	x := slot.waiting
	slot.waiting = nil
	staged := func() { w.loop.Core.Staged(x, w.loop.Now) }
	if x.Exited { // its logs have ended before
		staged()
		return
	}
	w.writeStartLog(slot, x)
	w.logs.end(x, staged)
}

// writeStartLog writes to stderr, because stdout is a result, which must not depend on when workers start.
func (w *workerPool) writeStartLog(slot *workerSlot, x *execution.Execution) {
	if len(slot.startLog) > 0 && w.logs.open(x) {
		w.logs.write(x, logPiece{stderr: true, data: slot.startLog})
	}
	slot.startLog = nil
}

// processReady continues after a process has reported that it is ready.
func (w *workerPool) processReady(p *workerProcess, output []byte, load time.Duration) {
	p.ready = true
	p.setStartOutput(output)
	if x := p.slot.waiting; x != nil && !p.closing {
		p.slot.waiting = nil
		w.loop.Core.WorkerReady(x, load, w.loop.Now)
	}
}

// processEnded continues after a process is gone, with its directories. failure is why it ended, if nobody stopped it.
func (w *workerPool) processEnded(p *workerProcess, output []byte, failure string) {
	slot := p.slot
	delete(w.processes, p.start.Execution)
	slot.process = nil
	if !p.ready {
		p.setStartOutput(output)
	}
	if failure != "" && !p.closing && p.handled == 0 {
		printed := strings.TrimSpace(runState(p.run).secrets.set.Mask(string(p.startOutput)))
		w.startFailed(p.run, strings.TrimSpace(failure+"\n"+lastLines(printed, maxStartMessage)))
	}
	if slot.stopping {
		w.free(slot.reservation)
	}
	w.resume(slot)
}

// lastLines returns the whole lines within the last limit bytes of text, or the end of the last line if that is longer.
func lastLines(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	tail := text[len(text)-limit:]
	if _, lines, found := strings.Cut(tail, "\n"); found {
		return lines
	}
	return strings.ToValidUTF8(tail, "")
}

// startFailed counts a failed start.
func (w *workerPool) startFailed(r *execution.Run, reason string) {
	d := runState(r)
	reason = d.secrets.set.Mask(reason)
	w.loop.Log.Warn("worker failed to start", "run", r.ID, "error", reason)
	d.workers.failedStarts++
	if d.workers.failedStarts >= maxFailedStarts && d.workers.startErr == nil {
		d.workers.startErr = fmt.Errorf("its worker failed to start %d times on node %s: %s", maxFailedStarts, w.cfg.Node.NodeName, reason)
	}
}

// requestEnded ends the execution that a process had. exited is nil if the process has not read the request.
func (w *workerPool) requestEnded(p *workerProcess, x *execution.Execution, exited *driverpb.Exited, reusable bool) {
	p.recordRequest(runState(x.Run), exited != nil, reusable)
	if x.Phase != execution.Running || x.Exited { // its end has been handled
		return
	}
	switch {
	case p.lost && !reusable:
		w.exits.lose(x, "its driver's process ended while it ran")
	case exited != nil:
		w.exits.handle(exited)
	case x.Stop != execution.StopNone:
		w.exits.handle(&driverpb.Exited{Execution: x.ID, ExitCode: -1})
	default: // the worker never read the request, so retry it
		w.loop.Core.AwaitWorker(x)
		w.loop.Core.Staged(x, w.loop.Now)
	}
}

// recordRequest updates a process after a request of the run d.
func (p *workerProcess) recordRequest(d *runData, wasRead, reusable bool) {
	if wasRead {
		p.handled++
		if p.handled == 1 {
			d.workers.failedStarts = 0
		}
	}
	limit := d.job.Task.Worker.MaxPartitions
	if !reusable {
		p.failed = true
	} else if limit > 0 && p.handled >= limit {
		p.close()
	}
}

// stop stops an execution by stopping its worker.
func (w *workerPool) stop(x *execution.Execution) {
	slot, d := w.slot(x), runState(x.Run)
	switch {
	case slot.waiting == x:
		w.cancelWait(slot, x)
	case slot.process != nil:
		ensureTask(x).log.window.Open()
		slot.process.endRequests()
		slot.process.signal(d.job.Task.KillSignal, x.Grace(d.grace()))
	}
}

// free stops the reservation's process, if any, and releases the reservation once it has exited.
func (w *workerPool) free(reservation *execution.Worker) {
	slot, used := reservation.Data.(*workerSlot)
	if used && slot.process != nil {
		slot.stopping = true
		slot.process.close()
		return
	}
	if used {
		w.cfg.Spaces.ReleaseOwner(slot.space.Dir)
	}
	w.loop.Core.WorkerStopped(reservation)
}

// handleEvent handles a driver's event if it belongs to the process of a worker, and reports whether it did.
func (w *workerPool) handleEvent(ev *driverpb.Event) bool {
	if len(w.processes) == 0 {
		return false
	}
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

// uses reports whether a driver runs the process of a worker.
func (w *workerPool) uses(d *driverpool.Driver) bool {
	for _, p := range w.processes {
		if p.driver == d {
			return true
		}
	}
	return false
}

// driverClosed ends the processes of a driver whose own process has ended.
func (w *workerPool) driverClosed(d *driverpool.Driver) {
	for _, p := range w.processes {
		if p.driver == d {
			p.lost = true
			p.endRequests()
			p.setExited(&driverpb.Exited{ExitCode: -1})
		}
	}
}
