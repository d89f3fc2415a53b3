package worker

import (
	"context"
	"sync"
	"time"

	"github.com/sheaf-run/agent/client/driver"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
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

// logPiece is a piece of a log.
type logPiece struct {
	stderr  bool
	data    []byte
	missing int64 // number of withheld bytes, instead of data
}

// logWriter writes the output of one execution off the loop, so that a slow disk delays only the task that prints much. It starts
// when the logs outgrow the memory that a record may use.
type logWriter struct {
	w           *Worker
	x           *execution.Execution // owned by the loop
	id          string
	acknowledge func(bytes int)
	logs        *store.Logs
	masks       *[2]*secret.Masker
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

// writeLog writes a piece of a log, synchronously while the logs fit into memory.
func (w *Worker) writeLog(x *execution.Execution, t *task, p logPiece) {
	if t.logWriter == nil && (x.Saved || p.missing > 0 || t.printed+len(p.data) > store.InlineLog) {
		t.logWriter = w.newLogWriter(x, t)
	}
	if t.logWriter != nil {
		t.logWriter.add(p)
		return
	}
	t.printed += len(p.data)
	if _, err := t.logs.Write(p.stderr, mask(&t.masks, runState(x.Run).secrets.set, p)); err != nil {
		w.log.Warn("cannot write log", "execution", x.ID, "error", err) // a log in memory needs no disk
	}
}

// endLogs calls onDone once all output of x is written, immediately if it is in memory. x has ended.
func (w *Worker) endLogs(x *execution.Execution, onDone func()) {
	t, ok := x.Data.(*task)
	switch {
	case ok && len(t.unmasked) > 0: // until its secrets are known
		x.Exited, t.onUnmasked = true, onDone
		return
	case ok && t.withheld:
		t.withheld = false
		w.writeLog(x, t, logPiece{stderr: true, data: []byte(secret.Withheld)})
		w.writeLog(x, t, logPiece{missing: t.missing})
	}
	if ok && t.logWriter != nil {
		x.Exited = true
		p := t.logWriter
		p.end(func() {
			w.post(func() {
				if p.stdoutErr != nil {
					w.core.StdoutFailed(x, p.stdoutErr.Error(), w.now)
				}
				onDone()
			})
		})
		return
	}
	if ok && t.logs != nil {
		for i, m := range t.masks {
			if m != nil {
				_, _ = t.logs.Write(i == 1, m.Flush()) // the log is in memory
			}
		}
	}
	onDone()
}

func (w *Worker) newLogWriter(x *execution.Execution, t *task) *logWriter {
	d := runState(x.Run)
	p := &logWriter{w: w, x: x, id: x.ID, logs: t.logs, masks: &t.masks, set: d.secrets.set, size: t.printed,
		collects: x.Run.Stages}
	taskDriver := d.driverState.driver
	p.acknowledge = func(bytes int) { acknowledge(taskDriver, p.id, bytes) }
	if x.Worker != nil {
		p.acknowledge = func(bytes int) { t.window.Ack(int64(bytes)) }
	}
	p.changed = sync.NewCond(&p.mu)
	ctx := w.ctx
	w.jobs.Go(func() { p.run(ctx) })
	return p
}

// add queues a piece.
func (p *logWriter) add(x logPiece) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.queued > maxQueued && !p.ended {
		p.changed.Wait()
	}
	p.queue = append(p.queue, x)
	p.queued += len(x.data)
	p.changed.Broadcast()
}

// update runs f with the lock held and wakes the waiting goroutines.
func (p *logWriter) update(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	p.changed.Broadcast()
}

// next waits for pieces. After the last one it returns none, and the function to call at the end.
func (p *logWriter) next() (list []logPiece, onDone func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.queue) == 0 && !p.ended {
		p.changed.Wait()
	}
	list, p.queue = p.queue, nil
	return list, p.onDone
}

func (p *logWriter) run(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { p.update(func() { p.ended = true }) })()
	unacked := 0
	list, onDone := p.next()
	for ; list != nil; list, onDone = p.next() {
		for _, x := range list {
			p.write(ctx, x.stderr, mask(p.masks, p.set, x))
			if x.missing > 0 {
				if err := p.logs.Skip(false, x.missing, 0); err != nil {
					p.fail(err)
				}
			}
			unacked += len(x.data)
			if unacked >= flowAckBytes {
				p.acknowledge(unacked)
				unacked = 0
			}
			p.update(func() { p.queued -= len(x.data) })
		}
	}
	if onDone == nil {
		return // the execution outlives this process
	}
	for i, m := range p.masks {
		if m != nil {
			p.write(ctx, i == 1, m.Flush())
		}
	}
	if !p.collects {
		p.finalize()
	}
	onDone()
}

func (p *logWriter) finalize() {
	if err := p.logs.Finalize(); err != nil {
		p.w.log.Warn("cannot finalize logs", "execution", p.id, "error", err)
	}
}

// acknowledge allows an execution to print the given number of bytes more.
func acknowledge(d *driver.Driver, execution string, bytes int) {
	d.Send(&driverpb.Command{Body: &driverpb.Command_Flow{Flow: &driverpb.Flow{Execution: execution, Bytes: int64(bytes)}}})
}

// end closes the queue, and has onDone called once everything is written.
func (p *logWriter) end(onDone func()) { p.update(func() { p.ended, p.onDone = true, onDone }) }

// stopWaiting stops it from waiting for free space.
func (p *logWriter) stopWaiting() { p.update(func() { p.noWait = true }) }

// write writes a piece.
func (p *logWriter) write(ctx context.Context, stderr bool, data []byte) {
	p.size += len(data)
	for len(data) > 0 {
		n, err := p.logs.Write(stderr, data)
		data = data[n:]
		if err == nil {
			return
		}
		if stderr || p.stdoutErr != nil {
			p.w.log.Warn("cannot write log", "execution", p.id, "error", err)
			return
		}
		if !p.waitForSpace(ctx, err) {
			p.fail(err)
		}
	}
}

// waitForSpace waits for free disk space, as for any record, if the execution has printed little: then others have filled the
// disk. It reports whether to retry.
func (p *logWriter) waitForSpace(ctx context.Context, err error) bool {
	p.mu.Lock()
	hurried := p.noWait
	p.mu.Unlock()
	if sheaf.ClassOf(err) != sheaf.Unavailable || p.size > store.MaxStderr || hurried || ctx.Err() != nil {
		return false
	}
	p.waited += noSpaceDelay
	if p.w.cfg.StopsOnFullDisk && p.waited > 2*fullDiskTimeout { // its task counts as running, so the worker would wait for it
		return false
	}
	p.postAsync(func() { p.w.setRejecting(err) })
	_ = wait.Sleep(ctx, noSpaceDelay) // the next call checks ctx
	p.postAsync(func() { p.w.setRejecting(nil) })
	return true
}

// fail stops an execution whose stdout cannot be stored, so that nobody mistakes a partial result for a complete one. It frees
// most of the space of its log for others.
func (p *logWriter) fail(err error) {
	p.stdoutErr = err
	p.postAsync(func() { p.w.core.StdoutFailed(p.x, err.Error(), p.w.now) })
	if err := p.logs.TruncateStdout(); err != nil {
		p.w.log.Warn("cannot truncate stdout", "execution", p.id, "error", err)
	}
}

// postAsync has the loop run f. It does not wait, since the loop may be waiting for the log writer.
func (p *logWriter) postAsync(f func()) { p.w.jobs.Go(func() { p.w.post(f) }) }
