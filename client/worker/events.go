package worker

import (
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// task is the loop's data of an execution with directories or logs. Most executions have neither, and no
// task.
type task struct {
	unstage   func() // cancels its staging
	space     *sandbox.Space
	manifest  []byte // encoded manifest of its outputs
	trace     []byte // encoded
	leftovers bool   // it left files that are not kept

	restored checkpointOrigin // its checkpoint

	logs      *store.Logs
	printed   int               // bytes that the loop has written to its logs
	masks     [2]*secret.Masker // of stdout and stderr, in runs with secrets; used by the log writer if there is one
	window    drivers.Window    // limits the output that is read ahead from a worker
	logWriter *logWriter        // nil unless the execution prints much

	unmasked      []logPiece // output that cannot be masked yet
	unmaskedBytes int
	withheld      bool   // output that can never be masked
	missing       int64  // bytes of stdout that were withheld
	onUnmasked    func() // called once the unmasked output is written
}

// ensureTask returns the task of x, and creates it if necessary.
func ensureTask(x *execution.Execution) *task {
	if t, ok := x.Data.(*task); ok {
		return t
	}
	t := &task{}
	x.Data = t
	return t
}

// handleEvent handles a driver's event. A driver is trusted only with its own executions: events for others are
// ignored.
func (w *Worker) handleEvent(ev *driverpb.Event) {
	if len(w.processes) > 0 && w.processEvent(ev) {
		return
	}
	switch b := ev.GetBody().(type) {
	case *driverpb.Event_Started:
		if len(b.Started.GetState()) > 0 {
			w.core.Started(b.Started.GetExecution(), b.Started.GetState())
		}
	case *driverpb.Event_Log:
		w.handleLog(b.Log)
	case *driverpb.Event_Exited:
		w.handleExit(b.Exited)
	}
}

func (w *Worker) handleLog(l *driverpb.Log) {
	x := w.core.Find(l.GetExecution())
	if x == nil || x.Phase != execution.Running {
		w.buildLog(l)
		return
	}
	t := ensureTask(x)
	if !w.openLogs(x, t) {
		return
	}
	p := logPiece{stderr: l.GetStderr(), data: l.GetData()}
	if !w.hold(x, t, p) {
		w.writeLog(x, t, p)
	}
}

// openLogs creates the logs of x, at its first output or when it passes YoungAge.
func (w *Worker) openLogs(x *execution.Execution, t *task) bool {
	if t.logs != nil {
		return true
	}
	logs, err := runState(x.Run).store.Logs(storeKey(x.Partition, x.Attempt))
	if err != nil {
		w.log.Warn("cannot open logs", "execution", x.ID, "error", err)
		return false
	}
	t.logs = logs
	return true
}

func storeKey(partition, attempt uint32) store.Key {
	return store.Key{Partition: int(partition), Attempt: attempt}
}

func (w *Worker) handleExit(ev *driverpb.Exited) {
	x := w.core.Find(ev.GetExecution())
	if x == nil || x.Phase != execution.Running || x.Exited {
		w.buildExited(ev)
		return
	}
	if w.holdTerminated(x, ev) {
		return
	}
	if ev.GetLeftFiles() {
		ensureTask(x).leftovers = true
	}
	runState(x.Run).tracing.noteExit(x, ev)
	w.endLogs(x, func() {
		w.core.Exited(ev)
		w.attachStderr(x)
	})
}

// attachStderr copies the last lines of stderr into the result of a failure.
func (w *Worker) attachStderr(x *execution.Execution) {
	runState(x.Run).maskText(x.Result)
	t, ok := x.Data.(*task)
	if !ok || t.logs == nil || x.Result == nil || x.Result.Outcome == sheaf.OutcomeSucceeded || x.Result.Text == nil {
		return
	}
	x.Result.Text.Stderr = execution.LastLines(t.logs.Tail(true, execution.MaxStderr))
}
