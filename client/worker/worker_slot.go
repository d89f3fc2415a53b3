package worker

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/launcher"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxFailedStarts is how many starts of a run's workers may fail in a row before the node rejects the run.
	maxFailedStarts = 3
	// maxStartMessage is how much of a failed start's output is in the error. It leaves space for the rest of a message.
	maxStartMessage = execution.MaxMessage - 400
)

// workerSlot is the loop's data of an [execution.Worker]. It has one process after another.
type workerSlot struct {
	reservation *execution.Worker
	space       *sandbox.WorkerSpace
	process     *workerProcess       // nil if there is none
	waiting     *execution.Execution // for the process to become ready, or to exit
	startLog    []byte               // output of starts, for the stderr of the next execution
	stopping    bool                 // the core waits for its end
}

// failedStarts counts the failed starts of a run's workers on this node.
type failedStarts struct {
	count int   // in a row
	err   error // set at maxFailedStarts
}

// slotFor returns the slot of an execution of a worker.
func (w *Worker) slotFor(x *execution.Execution) *workerSlot {
	if x.Worker.Data == nil {
		x.Worker.Data = &workerSlot{reservation: x.Worker, space: w.cfg.Spaces.NewWorkerSpace()}
	}
	return x.Worker.Data.(*workerSlot)
}

// checkWorkers returns an error if the run has workers that cannot run here. Its driver is open.
func (d *runData) checkWorkers() error {
	name := d.job.Task.Driver
	if d.job.Task.Worker != nil && d.driverState.health.node.Healthy &&
		d.driverState.health.node.Attributes["driver."+name+".workers"] == "" {
		return sheaf.Unavailable.Errorf("driver %q of this node does not support workers", name).WithHint("update its plugin")
	}
	return d.failedStarts.err
}

// startInWorker gives x to its worker. s would start it as a plain task. If the worker is not ready, x starts again when it is.
func (w *Worker) startInWorker(x *execution.Execution, s *driverpb.Start) {
	slot, t := w.slotFor(x), ensureTask(x)
	p := slot.process
	if p != nil && !p.failed && !p.matches(x, s) {
		w.closeProcess(p)
	}
	if p != nil && p.ready && !p.closing && !p.failed {
		w.reportEarlierWorker(p, x.Run)
		w.writeStartLog(slot, x)
		w.sendRequest(p, x, s)
		return
	}
	w.core.AwaitWorker(x)
	slot.waiting, t.unstage = x, func() {
		if slot.waiting == x {
			if slot.process != nil && !slot.process.ready {
				w.killProcess(slot.process)
			}
			w.abandon(slot)
		}
	}
	switch {
	case p != nil:
	case runState(x.Run).failedStarts.err != nil:
		w.resume(slot)
	default:
		if err := w.startProcess(slot, x, s); err != nil {
			w.startFailed(x.Run, err.Error())
			w.resume(slot)
		}
	}
}

// reportEarlierWorker warns once if a run gets a process of another run.
func (w *Worker) reportEarlierWorker(p *workerProcess, r *execution.Run) {
	d := runState(r)
	if p.run.BaseID() == r.BaseID() || d.earlierWorker || strings.HasPrefix(d.job.Meta[launcher.InvocationMeta], launcher.FeedPrefix) {
		return
	}
	d.earlierWorker = true
	remedy := "change the job's meta to get new workers"
	if d.job.Reuse { // new workers alone would leave these results in use
		remedy = "run the job with -rerun, or later runs reuse these results"
	}
	w.upstream.prepared = append(w.upstream.prepared, &wire.PrepareResult{Run: string(r.BaseID()), Kind: r.Kind(),
		Warning: fmt.Sprintf("partitions ran in a worker of an earlier run: it still had what it loaded for %s; "+
			"if that has changed, %s", p.run.BaseID(), remedy)})
	w.sendPrepared()
}

// matches reports whether the process has been started as s would start it, apart from what requests carry.
func (p *workerProcess) matches(x *execution.Execution, s *driverpb.Start) bool {
	d := runState(x.Run)
	return (p.run == x.Run || p.slot.reservation.OutlivesRun && p.programs == d.programs) && p.digest == d.digest &&
		bytes.Equal(p.start.ConfigJson, s.ConfigJson) && p.start.MemoryBytes == s.MemoryBytes &&
		!slices.ContainsFunc(s.Env, func(v string) bool { return !p.env[v] && !d.task.Varies(v) }) &&
		slices.EqualFunc(p.mounts, s.Mounts, func(a, b *driverpb.Mount) bool {
			jobFile := a.Target != sheaf.WorkingDir && !strings.HasPrefix(a.Target, "/") // each run has its copy
			return a.Target == b.Target && (a.Source == b.Source || jobFile)
		})
}

// resume starts the execution that waits in a slot again.
func (w *Worker) resume(slot *workerSlot) {
	switch x := slot.waiting; {
	case x == nil:
	case runState(x.Run).failedStarts.err != nil:
		w.core.Close(x.Run) // the next preparation reports the error, and the servers end the execution at no cost
		w.abandon(slot)
	default:
		slot.waiting = nil
		w.core.Staged(x, w.now)
	}
}

// abandon returns the waiting execution to the core. It will not run, but keeps the output of the starts.
func (w *Worker) abandon(slot *workerSlot) {
	x := slot.waiting
	slot.waiting = nil
	if x.Exited { // its logs have ended before
		w.core.Staged(x, w.now)
		return
	}
	w.writeStartLog(slot, x)
	w.endLogs(x, func() { w.core.Staged(x, w.now) })
}

// writeStartLog writes to stderr, because stdout is a result, which must not depend on when workers start.
func (w *Worker) writeStartLog(slot *workerSlot, x *execution.Execution) {
	if t := ensureTask(x); len(slot.startLog) > 0 && w.openLogs(x, t) {
		w.writeLog(x, t, logPiece{stderr: true, data: slot.startLog})
	}
	slot.startLog = nil
}

// processReady continues after a process has reported that it is ready.
func (w *Worker) processReady(p *workerProcess, output []byte, load time.Duration) {
	slot := p.slot
	p.ready, p.lastOutput, slot.startLog = true, output, append(slot.startLog, output...)
	if x := slot.waiting; x != nil && !p.closing {
		slot.waiting = nil
		w.core.WorkerReady(x, load, w.now)
	}
}

// startFailed counts a failed start.
func (w *Worker) startFailed(r *execution.Run, reason string) {
	d := runState(r)
	reason = d.secrets.set.Mask(reason)
	w.log.Warn("worker failed to start", "run", r.ID, "error", reason)
	d.failedStarts.count++
	if d.failedStarts.count >= maxFailedStarts && d.failedStarts.err == nil {
		d.failedStarts.err = fmt.Errorf("its worker failed to start %d times on node %s: %s", maxFailedStarts, w.cfg.Node.NodeName, reason)
	}
}

// processEnded continues after a process is gone, with its directories. failure is why it was not ready, if nobody stopped it.
func (w *Worker) processEnded(p *workerProcess, output []byte, failure string) {
	slot := p.slot
	delete(w.processes, p.start.Execution)
	slot.process = nil
	if !p.ready {
		p.lastOutput, slot.startLog = output, append(slot.startLog, output...)
	}
	if failure != "" && !p.closing && p.handled == 0 {
		tail := []byte(runState(p.run).secrets.set.Mask(string(p.lastOutput)))
		tail = bytes.TrimSpace(tail)
		if len(tail) > maxStartMessage {
			_, tail, _ = bytes.Cut(tail[len(tail)-maxStartMessage:], []byte("\n"))
		}
		w.startFailed(p.run, strings.TrimSpace(failure+"\n"+string(tail)))
	}
	if slot.stopping {
		w.stopWorker(slot.reservation)
	}
	w.resume(slot)
}

// requestEnded ends the execution that a process had. exited is nil if the process has not read the request.
func (w *Worker) requestEnded(p *workerProcess, x *execution.Execution, exited *driverpb.Exited, reusable bool) {
	d := runState(x.Run)
	if exited != nil {
		p.handled++
		if p.handled == 1 {
			d.failedStarts.count = 0
		}
	}
	if !reusable {
		p.failed = true
	} else if p.handled == d.job.Task.Worker.MaxPartitions {
		w.closeProcess(p)
	}
	switch {
	case x.Phase != execution.Running || x.Exited:
	case p.lost && !reusable:
		w.endLogs(x, func() { w.core.Lost(x, "its driver's process ended while it ran", w.now) })
	case exited != nil:
		w.handleExit(exited)
	case x.Stop != execution.StopNone:
		w.handleExit(&driverpb.Exited{Execution: x.ID, ExitCode: -1})
	default: // it is not at fault
		w.core.AwaitWorker(x)
		w.core.Staged(x, w.now)
	}
}

// stopInWorker stops an execution by stopping its worker.
func (w *Worker) stopInWorker(x *execution.Execution) {
	slot, t, d := w.slotFor(x), ensureTask(x), runState(x.Run)
	if slot.waiting == x {
		t.unstage()
	} else if p := slot.process; p != nil {
		t.window.Open()
		p.endRequests()
		p.signal(d.job.Task.KillSignal, x.Grace(d.grace()))
	}
}

// stopWorker ends the process of a slot, and then frees it.
func (w *Worker) stopWorker(reservation *execution.Worker) {
	slot, _ := reservation.Data.(*workerSlot)
	if slot != nil && slot.process != nil {
		slot.stopping = true
		w.closeProcess(slot.process)
		return
	}
	if slot != nil {
		w.cfg.Spaces.ReleaseOwner(slot.space.Dir)
	}
	w.core.WorkerStopped(reservation)
}

// closeProcess asks an idle process to exit, and kills it if it does not.
func (w *Worker) closeProcess(p *workerProcess) {
	if !p.closing {
		p.endRequests()
		time.AfterFunc(runState(p.run).grace(), func() {
			p.overdue.Store(true)
			p.signal("SIGKILL", 0) // drivers ignore executions that have ended
		})
	}
}

// killProcess kills a process. p may be nil.
func (w *Worker) killProcess(p *workerProcess) {
	if p != nil {
		p.endRequests()
		p.signal("SIGKILL", 0)
	}
}

// loseProcesses ends the processes of a driver whose own process has ended.
func (w *Worker) loseProcesses(e *driverState) {
	for _, p := range w.processes {
		if p.driver == e.driver {
			p.lost = true
			p.endRequests()
			p.setExited(&driverpb.Exited{ExitCode: -1})
		}
	}
}

// retireProcesses keeps the current processes of a job from serving any run but their own.
func (w *Worker) retireProcesses(job *sheaf.Job) {
	for _, p := range w.processes {
		if j := runState(p.run).job; j.Namespace == job.Namespace && j.Name == job.Name {
			p.slot.reservation.OutlivesRun = false
		}
	}
}

// outlivesRun reports whether a process that was started for x can have read nothing that differs in the next run.
func outlivesRun(x *execution.Execution) bool {
	job := runState(x.Run).job
	return !ensureTask(x).space.HasSharedMounts() && !secret.Needed(job) && len(shard.CommonInputs(job)) == 0
}
