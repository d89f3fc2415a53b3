package worker

import (
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/client/driver"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/plugin"
)

// reopenDelay is the delay before the client retries a driver that could not recover.
const reopenDelay = time.Second

// driverState is the loop's state of a driver.
type driverState struct {
	driver   *driver.Driver
	phase    driverPhase
	pending  []*execution.Run // to be prepared once the driver is open
	lastUsed time.Time        // when the driver last had work
	// hostPaths: its tasks see the host's file system directly. They get the host's paths, and copies of the
	// inputs, which they may modify.
	hostPaths  bool
	noSignals  bool // its tasks cannot receive signals
	health     health
	endedEarly bool // its stream ended before the loop knew that it was open
	batch      []*driverpb.Command
}

type driverPhase uint8

const (
	driverClosed driverPhase = iota
	driverOpening
	driverOpen
	driverSuspending
)

func newDriverState(w *Worker, p plugin.Config) *driverState {
	e := &driverState{}
	e.driver = driver.New(driver.Config{
		Plugin: p, InProcess: w.cfg.InProcess[p.Name], StateDir: filepath.Join(w.cfg.DriverDir, p.Name), Events: w.events, Logger: w.log,
		OnStreamEnd: func(end driver.StreamEnd) { w.post(func() { w.streamEnded(e, end) }) },
	})
	return e
}

// open starts the driver's process and recovers the executions that are running with it.
func (w *Worker) open(e *driverState) {
	if e.phase == driverOpening || e.phase == driverOpen {
		return
	}
	suspending := e.phase == driverSuspending
	e.phase = driverOpening
	if suspending {
		return // suspend opens it afterwards
	}
	var known []*driverpb.Known
	var running []*execution.Execution
	for x := range w.core.Executions {
		if x.Phase == execution.Running && runState(x.Run).driverState == e {
			running = append(running, x)
			if x.Recoverable() {
				known = append(known, &driverpb.Known{Execution: x.ID, State: x.State})
			}
		}
	}
	ctx := w.ctx
	w.jobs.Go(func() {
		found, err := e.driver.Recover(ctx, known)
		w.post(func() { w.opened(e, running, found, len(known), err) })
	})
}

// opened continues after a driver was opened or failed to open.
func (w *Worker) opened(e *driverState, before []*execution.Execution, found []string, known int, err error) {
	if err != nil {
		e.phase = driverClosed
		if w.ctx.Err() == nil {
			w.log.Warn("driver cannot be opened", "driver", e.driver.Name, "error", err)
		}
		if known > 0 && w.ctx.Err() == nil {
			// They may still be running. Until the driver has checked, they must not be reported as lost.
			time.AfterFunc(reopenDelay, func() { w.post(func() { w.open(e) }) })
			w.markLost(before, func(x *execution.Execution) bool { return !x.Recoverable() }, err.Error())
			return
		}
		w.markLost(before, func(*execution.Execution) bool { return true }, err.Error())
		pending := e.pending
		e.pending = nil
		for _, r := range pending {
			w.prepared(r, nil, err)
		}
		return
	}
	e.phase, e.lastUsed = driverOpen, w.now
	stillRunning := make(map[string]bool, len(found))
	for _, id := range found {
		stillRunning[id] = true
	}
	w.markLost(before, func(x *execution.Execution) bool { return !stillRunning[x.ID] }, "its driver's process ended while it ran")
	for _, id := range found {
		if x := w.core.Find(id); x != nil && x.Stop != execution.StopNone {
			w.stop(x)
		}
		w.markGap(id)
	}
	w.flushCommands(e)
	pending := e.pending
	e.pending = nil
	for _, r := range pending {
		w.prepare(r)
	}
	if e.endedEarly {
		e.endedEarly = false
		w.streamEnded(e, driver.StreamEnd{Driver: e.driver})
	}
}

func (w *Worker) markLost(list []*execution.Execution, lost func(*execution.Execution) bool, reason string) {
	for _, x := range list {
		if x.Phase == execution.Running && !x.Exited && x.Worker == nil && lost(x) { // those of workers end with their process
			w.endLogs(x, func() { w.core.Lost(x, reason, w.now) })
		}
	}
}

// streamEnded handles the end of a driver's stream. All events of the stream are already in the channel; it
// handles them first.
func (w *Worker) streamEnded(e *driverState, end driver.StreamEnd) {
	for drained := false; !drained; {
		select {
		case ev := <-w.events:
			w.handleEvent(ev)
		default:
			drained = true
		}
	}
	switch e.phase {
	case driverSuspending, driverClosed:
		return
	case driverOpening:
		e.endedEarly = true
		return
	}
	e.phase = driverClosed
	w.unprepare(e)
	w.loseBuilds(e)
	w.loseProcesses(e)
	if w.ctx.Err() != nil {
		return
	}
	w.log.Warn("driver's stream ended", "driver", e.driver.Name, "error", end.Err)
	for x := range w.core.Executions {
		if x.Phase == execution.Running && runState(x.Run).driverState == e {
			w.open(e)
			return
		}
	}
}

// suspendIdle stops the processes of drivers that have been idle for a while.
func (w *Worker) suspendIdle() {
	for _, e := range w.driverStates {
		if e.phase != driverOpen {
			continue
		}
		if e.busy(w) {
			e.lastUsed = w.now
			continue
		}
		if w.now.Sub(e.lastUsed) < driverIdleTimeout {
			continue
		}
		w.suspend(e)
	}
}

func (e *driverState) busy(w *Worker) bool {
	if len(e.pending) > 0 || e.preparing(w) {
		return true
	}
	for _, p := range w.processes {
		if p.driver == e.driver {
			return true
		}
	}
	for x := range w.core.Executions {
		if runState(x.Run).driverState == e {
			return true
		}
	}
	return false
}

func (e *driverState) preparing(w *Worker) bool {
	for r := range w.core.Runs {
		if d := runState(r); d.driverState == e && d.preparing {
			return true
		}
	}
	return false
}

// unprepare has all runs of a driver prepared again. Handles end with the process that issued them, and must
// not be released in the next one.
func (w *Worker) unprepare(e *driverState) {
	w.core.Unprepare(e.driver.Name)
	for r := range w.core.Runs {
		if d := runState(r); d.driverState == e {
			d.handle = ""
		}
	}
}

func (w *Worker) suspend(e *driverState) {
	e.phase = driverSuspending
	w.unprepare(e)
	w.jobs.Go(func() {
		e.driver.Rest()
		w.post(func() {
			stillRunning := e.phase == driverOpening
			e.phase = driverClosed
			if stillRunning {
				w.open(e)
			}
		})
	})
}
