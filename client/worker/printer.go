package worker

import (
	"context"
	"sync"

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
	// flowEvery is how many log bytes are acknowledged at once: far fewer than a driver may leave
	// unacknowledged, so that it never waits for the message.
	flowEvery = drivers.MaxUnacknowledged / 4
	// maxQueued bounds the output of one execution that waits to be written, in bytes. Drivers that respect
	// their window stay far below it. For any other driver the loop waits.
	maxQueued = 16 * drivers.MaxUnacknowledged
)

// piece is a piece of a log.
type piece struct {
	stderr  bool
	data    []byte
	missing int64 // number of withheld bytes, instead of data
}

// printer writes the output of one execution beside the loop, so that a slow disk delays only the task that
// prints much. It starts when the logs outgrow the memory that a record may use.
type printer struct {
	w      *Worker
	x      *execution.Execution // owned by the loop
	id     string
	driver *driver.Driver
	logs   *store.Logs
	masks  *[2]*secret.Masker
	set    *secret.Set
	size   int   // bytes written
	unkept error // why some of stdout was not kept

	mu      sync.Mutex
	changed *sync.Cond // signals changes of the fields below
	queue   []piece
	queued  int    // bytes in queue or being written
	ended   bool   // there is no more output
	then    func() // called at the end
	hurried bool   // the execution is being ended, so do not wait for room
}

// print writes a piece of a log, at once while the logs fit into memory.
func (w *Worker) print(x *execution.Execution, t *task, p piece) {
	if t.printer == nil && (x.Saved || p.missing > 0 || t.printed+len(p.data) > store.InlineLog) {
		t.printer = w.newPrinter(x, t)
	}
	if t.printer != nil {
		t.printer.add(p)
		return
	}
	t.printed += len(p.data)
	if _, err := t.logs.Write(p.stderr, mask(&t.masks, dataOf(x.Run).secrets.set, p)); err != nil {
		w.log.Warn("log not kept", "execution", x.ID, "error", err) // a log in memory needs no disk
	}
}

// endLogs calls then once all output of x is written, at once if it is in memory. x has ended.
func (w *Worker) endLogs(x *execution.Execution, then func()) {
	t, ok := x.Data.(*task)
	switch {
	case ok && len(t.unmasked) > 0: // until its secrets are known
		x.Exited, t.then = true, then
		return
	case ok && t.withheld:
		t.withheld = false
		w.print(x, t, piece{stderr: true, data: []byte(secret.Withheld)})
		w.print(x, t, piece{missing: t.missing})
	}
	if ok && t.printer != nil {
		x.Exited = true
		p := t.printer
		p.end(func() {
			w.post(func() {
				if p.unkept != nil {
					w.core.Unkept(x, p.unkept.Error(), w.now)
				}
				then()
			})
		})
		return
	}
	if ok && t.logs != nil {
		for i, m := range t.masks {
			if m != nil {
				_, _ = t.logs.Write(i == 1, m.End()) // the log is in memory
			}
		}
	}
	then()
}

func (w *Worker) newPrinter(x *execution.Execution, t *task) *printer {
	d := dataOf(x.Run)
	p := &printer{w: w, x: x, id: x.ID, driver: d.engine.driver, logs: t.logs, masks: &t.masks, set: d.secrets.set, size: t.printed}
	p.changed = sync.NewCond(&p.mu)
	ctx := w.ctx
	w.jobs.Go(func() { p.run(ctx) })
	return p
}

// add queues a piece.
func (p *printer) add(x piece) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.queued > maxQueued && !p.ended {
		p.changed.Wait()
	}
	p.queue = append(p.queue, x)
	p.queued += len(x.data)
	p.changed.Broadcast()
}

// change runs f with the lock held and wakes the waiting goroutines.
func (p *printer) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	p.changed.Broadcast()
}

// next waits for pieces. After the last one it returns none, and the function to call at the end.
func (p *printer) next() (list []piece, then func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.queue) == 0 && !p.ended {
		p.changed.Wait()
	}
	list, p.queue = p.queue, nil
	return list, p.then
}

func (p *printer) run(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { p.change(func() { p.ended = true }) })()
	unacked := 0
	list, then := p.next()
	for ; list != nil; list, then = p.next() {
		for _, x := range list {
			p.write(ctx, x.stderr, mask(p.masks, p.set, x))
			if x.missing > 0 {
				if err := p.logs.Skip(false, x.missing, 0); err != nil {
					p.giveUp(err)
				}
			}
			if unacked += len(x.data); unacked >= flowEvery {
				acknowledge(p.driver, p.id, unacked)
				unacked = 0
			}
			p.change(func() { p.queued -= len(x.data) })
		}
	}
	if then == nil {
		return // the execution outlives this process
	}
	for i, m := range p.masks {
		if m != nil {
			p.write(ctx, i == 1, m.End())
		}
	}
	if err := p.logs.Finalize(); err != nil {
		p.w.log.Warn("logs not settled", "execution", p.id, "error", err)
	}
	then()
}

// acknowledge allows an execution to print the given number of bytes more.
func acknowledge(d *driver.Driver, execution string, bytes int) {
	d.Send(&driverpb.Command{Body: &driverpb.Command_Flow{Flow: &driverpb.Flow{Execution: execution, Bytes: int64(bytes)}}})
}

// end has then called once everything is written.
func (p *printer) end(then func()) { p.change(func() { p.ended, p.then = true, then }) }

// hurry stops it from waiting for room.
func (p *printer) hurry() { p.change(func() { p.hurried = true }) }

// write writes a piece.
func (p *printer) write(ctx context.Context, stderr bool, data []byte) {
	p.size += len(data)
	for len(data) > 0 {
		n, err := p.logs.Write(stderr, data)
		if data = data[n:]; err == nil {
			return
		}
		if stderr || p.unkept != nil {
			p.w.log.Warn("log not kept", "execution", p.id, "error", err)
			return
		}
		if !p.wait(ctx, err) {
			p.giveUp(err)
		}
	}
}

// wait waits for room on the disk, as for any record, if the execution has printed little: then others have
// filled the disk. It reports whether to retry.
func (p *printer) wait(ctx context.Context, err error) bool {
	p.mu.Lock()
	hurried := p.hurried
	p.mu.Unlock()
	if sheaf.ClassOf(err) != sheaf.Unavailable || p.size > store.MaxStderr || hurried || ctx.Err() != nil {
		return false
	}
	p.tell(func() { p.w.refuse(err) })
	_ = wait.Sleep(ctx, noRoomPause) // the next call checks ctx
	p.tell(func() { p.w.refuse(nil) })
	return true
}

// giveUp ends an execution whose stdout cannot be kept: nobody must take a partial result for a complete one.
// It frees most of the space of its log for others.
func (p *printer) giveUp(err error) {
	p.unkept = err
	p.tell(func() { p.w.core.Unkept(p.x, err.Error(), p.w.now) })
	if err := p.logs.TruncateStdout(); err != nil {
		p.w.log.Warn("stdout not shortened", "execution", p.id, "error", err)
	}
}

// tell has the loop run f. It does not wait, since the loop may be waiting for the printer.
func (p *printer) tell(f func()) { p.w.jobs.Go(func() { p.w.post(f) }) }
