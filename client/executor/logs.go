package executor

import (
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/background"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// gapMark is added to the log of a task if the process that read its output was killed, and may not have written it all.
const gapMark = "\n[… the process that read its output was killed: what it printed just before may be missing here and in stdout …]\n"

// taskLogs writes the stdout and stderr of tasks to the store.
type taskLogs struct {
	loop            *loop.Loop
	link            *uplink.Link
	stopsOnFullDisk bool
}

// taskLog is the state of one execution's logs.
type taskLog struct {
	store   *store.Logs    // nil until they are opened
	printed int            // bytes that the loop has written
	masks   masks          // used by the writer, if there is one
	window  drivers.Window // limits the output that is read ahead from a worker
	writer  *logWriter     // nil unless the execution prints much
	held    heldOutput

	hasStdout bool // the task has printed something there
}

// logPiece is a piece of a log.
type logPiece struct {
	stderr  bool
	data    []byte
	missing int64 // number of withheld bytes, instead of data
}

// open creates the logs of x, and reports whether it has them. That happens at its first output, or when it passes YoungAge.
func (l *taskLogs) open(x *execution.Execution) bool {
	log := &ensureTask(x).log
	if log.store != nil {
		return true
	}
	created, err := runState(x.Run).store.Logs(storeKey(x.Partition, x.Attempt))
	if err != nil {
		l.loop.Log.Warn("cannot open logs", "execution", x.ID, "error", err)
		return false
	}
	log.store = created
	return true
}

// openRunning implements [Executor.Follow].
func (l *taskLogs) openRunning(run sheaf.RunID, partition, attempt uint32) (found bool) {
	for _, kind := range [...]wire.Kind{wire.Kind_KIND_PARTITION, wire.Kind_KIND_REDUCE} {
		r := l.loop.Core.Run(execution.RunKey(run, kind))
		if r == nil {
			continue
		}
		for x := range r.Executions {
			if x.Partition == partition && (attempt == 0 || x.Attempt == attempt) {
				found = true
				l.open(x)
			}
		}
	}
	return found
}

// handle handles output of a task. It ignores executions that are not running.
func (l *taskLogs) handle(m *driverpb.Log) {
	x := l.loop.Core.Find(m.GetExecution())
	if x == nil || x.Phase != execution.Running || !l.open(x) {
		return
	}
	piece := logPiece{stderr: m.GetStderr(), data: m.GetData()}
	if !piece.stderr {
		ensureTask(x).log.hasStdout = true
	}
	if process := background.FindNotice(piece.data); piece.stderr && process != "" {
		ensureTask(x).background = runState(x.Run).secrets.set.Mask(process)
	}
	if canMask(x) {
		l.write(x, piece)
	} else {
		holdOutput(x, piece)
	}
}

// note adds a remark of the client to the stderr of a running task.
func (l *taskLogs) note(x *execution.Execution, text string) {
	l.handle(&driverpb.Log{Execution: x.ID, Stderr: true, Data: []byte(text)})
}

// markGap warns that output may be missing in the logs of a running task.
func (l *taskLogs) markGap(x *execution.Execution) { l.note(x, gapMark) }

// write writes a piece to open logs. It does so on the loop while they fit into memory, and then through a writer.
func (l *taskLogs) write(x *execution.Execution, piece logPiece) {
	log := &ensureTask(x).log
	needsFile := x.Saved || piece.missing > 0 || log.printed+len(piece.data) > store.InlineLog
	if needsFile && log.writer == nil {
		log.writer = l.startWriter(x)
	}
	if log.writer != nil {
		log.writer.add(piece)
		return
	}
	log.printed += len(piece.data)
	masked := log.masks.apply(runState(x.Run).secrets.set, piece)
	if _, err := log.store.Write(piece.stderr, masked); err != nil {
		l.loop.Log.Warn("cannot write log", "execution", x.ID, "error", err) // a log in memory needs no disk
	}
}

// end calls onDone once all output of x is written, immediately if it is in memory. The task of x has ended.
func (l *taskLogs) end(x *execution.Execution, onDone func()) {
	t := findTask(x)
	if t == nil {
		onDone()
		return
	}
	log := &t.log
	if len(log.held.pieces) > 0 { // until its secrets are known
		x.Exited, log.held.onWritten = true, onDone
		return
	}
	if log.held.withheld {
		log.held.withheld = false
		l.write(x, logPiece{stderr: true, data: []byte(secret.Withheld)})
		l.write(x, logPiece{missing: log.held.droppedStdout})
	}
	writer := log.writer
	if writer == nil {
		log.masks.flush(func(stderr bool, rest []byte) {
			_, _ = log.store.Write(stderr, rest) // the log is in memory
		})
		onDone()
		return
	}
	x.Exited = true
	writer.end(func() {
		l.loop.Post(func() {
			if writer.stdoutErr != nil {
				l.loop.Core.StdoutFailed(x, writer.stdoutErr.Error(), l.loop.Now)
			}
			onDone()
		})
	})
}
