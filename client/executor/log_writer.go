package executor

import (
	"context"
	"sync"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// flowAckBytes is how many log bytes one message acknowledges: far fewer than a driver may leave unacknowledged, so that it never
	// waits for the message.
	flowAckBytes = drivers.MaxUnacknowledged / 4
	// maxQueued bounds the output of one execution that waits to be written, in bytes. Drivers that respect
	// their window stay far below it. For any other driver the loop waits.
	maxQueued = 16 * drivers.MaxUnacknowledged
)

// logWriter writes the output of one execution off the loop, so that a slow disk delays only the task that prints much. It starts
// when the logs outgrow the memory that a record may use.
type logWriter struct {
	owner       *taskLogs
	x           *execution.Execution // owned by the loop
	id          string
	acknowledge func(bytes int)
	logs        *store.Logs
	masks       *masks
	set         *secret.Set
	collects    bool          // the collection of outputs follows, which may add a note and finalizes the logs
	size        int           // bytes written
	stdoutErr   error         // why some of stdout was not stored
	waited      time.Duration // for free space

	mu      sync.Mutex
	changed *sync.Cond // signals changes of the fields below
	queue   []logPiece
	queued  int    // bytes in queue or being written
	ended   bool   // there is no more output
	onDone  func() // called at the end
	noWait  bool   // the execution is being stopped, so do not wait for free space
}

func (l *taskLogs) startWriter(x *execution.Execution) *logWriter {
	d, log := runState(x.Run), &ensureTask(x).log
	w := &logWriter{owner: l, x: x, id: x.ID, logs: log.store, masks: &log.masks, set: d.secrets.set, size: log.printed,
		collects: x.Run.Stages || x.Run.SyncsOut}
	w.changed = sync.NewCond(&w.mu)
	if x.Worker != nil {
		w.acknowledge = func(bytes int) { log.window.Ack(int64(bytes)) }
	} else {
		sender := d.driver
		w.acknowledge = func(bytes int) { sender.AckLog(w.id, bytes) }
	}
	l.loop.Go(func() { w.run(l.loop.Context()) })
	return w
}

// add queues a piece.
func (w *logWriter) add(piece logPiece) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.queued > maxQueued && !w.ended {
		w.changed.Wait()
	}
	w.queue = append(w.queue, piece)
	w.queued += len(piece.data)
	w.changed.Broadcast()
}

// update runs f with the lock held and wakes the waiting goroutines.
func (w *logWriter) update(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	w.changed.Broadcast()
}

// next waits for pieces. After the last one it returns none, and the function to call at the end.
func (w *logWriter) next() (list []logPiece, onDone func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.queue) == 0 && !w.ended {
		w.changed.Wait()
	}
	list, w.queue = w.queue, nil
	return list, w.onDone
}

func (w *logWriter) run(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { w.update(func() { w.ended = true }) })()
	unacked := 0
	list, onDone := w.next()
	for ; list != nil; list, onDone = w.next() {
		for _, piece := range list {
			w.write(ctx, piece.stderr, w.masks.apply(w.set, piece))
			if piece.missing > 0 {
				if err := w.logs.Skip(false, piece.missing, 0); err != nil {
					w.fail(err)
				}
			}
			unacked += len(piece.data)
			if unacked >= flowAckBytes {
				w.acknowledge(unacked)
				unacked = 0
			}
			w.update(func() { w.queued -= len(piece.data) })
		}
	}
	if onDone == nil {
		return // the execution outlives this process
	}
	w.masks.flush(func(stderr bool, rest []byte) { w.write(ctx, stderr, rest) })
	if !w.collects {
		w.finalize()
	}
	onDone()
}

func (w *logWriter) finalize() {
	if err := w.logs.Finalize(); err != nil {
		w.owner.loop.Log.Warn("cannot finalize logs", "execution", w.id, "error", err)
	}
}

// end closes the queue, and calls onDone once everything is written.
func (w *logWriter) end(onDone func()) { w.update(func() { w.ended, w.onDone = true, onDone }) }

// stopWaiting stops it from waiting for free space.
func (w *logWriter) stopWaiting() { w.update(func() { w.noWait = true }) }

// write writes a piece.
func (w *logWriter) write(ctx context.Context, stderr bool, data []byte) {
	w.size += len(data)
	for len(data) > 0 {
		n, err := w.logs.Write(stderr, data)
		data = data[n:]
		if err == nil {
			return
		}
		if stderr || w.stdoutErr != nil {
			w.owner.loop.Log.Warn("cannot write log", "execution", w.id, "error", err)
			return
		}
		if !w.waitForSpace(ctx, err) {
			w.fail(err)
		}
	}
}

// waitForSpace waits for free disk space, as for any record, if the execution has printed little: then others have filled the
// disk. It reports whether to retry.
func (w *logWriter) waitForSpace(ctx context.Context, err error) bool {
	w.mu.Lock()
	stopping := w.noWait || ctx.Err() != nil
	w.mu.Unlock()
	diskFull, printedMuch := sheaf.ClassOf(err) == sheaf.Unavailable, w.size > store.MaxStderr
	if !diskFull || printedMuch || stopping {
		return false
	}
	w.waited += uplink.NoSpaceDelay
	if w.owner.stopsOnFullDisk && w.waited > 2*uplink.FullDiskTimeout { // its task counts as running, so the client would wait for it
		return false
	}
	w.postAsync(func() { w.owner.link.Reject(err) })
	_ = wait.Sleep(ctx, uplink.NoSpaceDelay) // the next call checks ctx
	w.postAsync(w.owner.link.Accept)
	return true
}

// fail stops an execution whose stdout cannot be stored, so that nobody mistakes a partial result for a complete one. It frees
// most of the space of its log for others.
func (w *logWriter) fail(err error) {
	w.stdoutErr = err
	w.postAsync(func() { w.owner.loop.Core.StdoutFailed(w.x, err.Error(), w.owner.loop.Now) })
	if err := w.logs.TruncateStdout(); err != nil {
		w.owner.loop.Log.Warn("cannot truncate stdout", "execution", w.id, "error", err)
	}
}

// postAsync runs f on the loop. It does not wait, since the loop may be waiting for the log writer.
func (w *logWriter) postAsync(f func()) { w.owner.loop.Go(func() { w.owner.loop.Post(f) }) }
