package worker

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// noSpaceDelay is the delay before retrying a write that failed on a full disk.
const noSpaceDelay = time.Second

// While more of its run waits on this node, a success is not sent immediately anyway. So its record waits for up to linger, or
// until there are fullBatch of them: a sync takes as much CPU time as several short executions.
const (
	linger    = 10 * time.Millisecond
	fullBatch = 256
)

// recordWriter makes records durable in batches: executions that end during a sync form the next batch. Under light load a batch
// is one record, written immediately.
type recordWriter struct {
	w *Worker

	mu      sync.Mutex
	ended   []*execution.Execution
	acks    map[*runData][]store.Key
	deletes []deletion
	then    func()        // called after deletes
	wake    chan struct{} // of size 1
}

type deletion struct {
	run *store.Run
	key store.Key
}

func newRecordWriter(w *Worker) *recordWriter {
	return &recordWriter{w: w, acks: map[*runData][]store.Key{}, wake: make(chan struct{}, 1)}
}

// add queues records and acks to write. The loop calls it.
func (d *recordWriter) add(ended []*execution.Execution, keep, drop []*execution.Result) {
	if len(ended)+len(keep)+len(drop) == 0 {
		return
	}
	d.mu.Lock()
	first := len(d.ended) == 0
	d.ended = append(d.ended, ended...)
	urgent := len(keep)+len(drop) > 0 || len(d.ended) >= fullBatch || slices.ContainsFunc(ended, func(x *execution.Execution) bool {
		return !x.Run.Queued() || x.Result.Outcome != sheaf.OutcomeSucceeded
	})
	for _, r := range keep {
		if r.Orphan {
			continue
		}
		run := runState(r.Run)
		d.acks[run] = append(d.acks[run], storeKey(r.Partition, r.Attempt))
	}
	for _, r := range drop {
		run := runState(r.Run)
		if !r.Orphan { // it has no record
			d.acks[run] = append(d.acks[run], storeKey(r.Partition, r.Attempt))
		}
		if len(run.job.Outputs) > 0 || run.job.Task.Checkpoint || run.spec == nil || r.Orphan {
			d.deletes = append(d.deletes, deletion{run.store, storeKey(r.Partition, r.Attempt)})
		}
	}
	d.mu.Unlock()
	if urgent {
		wait.Notify(d.wake)
	} else if first {
		time.AfterFunc(linger, func() { wait.Notify(d.wake) })
	}
}

// afterDeletions calls f once the outputs that were dropped so far are deleted. It may be called once.
func (d *recordWriter) afterDeletions(f func()) {
	d.mu.Lock()
	d.then = f
	d.mu.Unlock()
	wait.Notify(d.wake)
}

// run writes until ctx is done, and then the rest of the queue. An error means that the disk cannot be trusted
// any more.
func (d *recordWriter) run(ctx context.Context) error {
	var ended []*execution.Execution
	acks := map[*runData][]store.Key{}
	var deletes []deletion
	for {
		d.wait(ctx)
		d.mu.Lock()
		ended, d.ended = d.ended, ended[:0]
		acks, d.acks = d.acks, acks
		deletes, d.deletes = d.deletes, deletes[:0]
		then := d.then
		d.then = nil
		d.mu.Unlock()
		if len(ended)+len(acks)+len(deletes) == 0 && ctx.Err() != nil {
			return nil
		}
		if err := d.write(ctx, ended); err != nil {
			if ctx.Err() == nil {
				d.w.post(func() { d.w.fail(err) })
			}
			return err
		}
		// Delete before writing the acks: after a crash the client queries the servers again about the outputs that are left.
		for _, x := range deletes {
			if err := x.run.DeleteOutput(x.key); err != nil {
				d.w.log.Warn("cannot delete output", "partition", x.key.Partition, "attempt", x.key.Attempt, "error", err)
			}
		}
		if then != nil {
			then()
		}
		for run, keys := range acks {
			if err := run.store.Ack(keys); err != nil {
				d.w.log.Warn("cannot record acks", "error", err)
			}
		}
		clear(acks)
		clear(ended)
		clear(deletes)
	}
}

// wait returns when a batch is due or ctx is done. If none is due yet, it first closes the store's idle files.
func (d *recordWriter) wait(ctx context.Context) {
	if len(d.wake) == 0 && ctx.Err() == nil {
		d.w.cfg.Store.CloseIdle()
	}
	select {
	case <-d.wake:
	case <-ctx.Done():
	}
}

// write makes a batch durable. If the disk is full, it waits for free space.
func (d *recordWriter) write(ctx context.Context, ended []*execution.Execution) error {
	if len(ended) == 0 {
		return nil
	}
	full := false
	retry := func(step func() error) error {
		for {
			err := step()
			if err == nil || sheaf.ClassOf(err) != sheaf.Unavailable {
				return err
			}
			if !full {
				full = true
				d.w.post(func() { d.w.setRejecting(err) })
			}
			if wait.Sleep(ctx, noSpaceDelay) != nil {
				return nil //nolint:nilerr // a result that is not durable is not sent, and its partition runs again
			}
		}
	}
	for _, x := range ended {
		t, _ := x.Data.(*task)
		if err := retry(func() error { return appendRecord(x, t) }); err != nil {
			return fmt.Errorf("store the record of %s: %w", x.ID, err)
		}
	}
	if err := retry(d.w.cfg.Store.Sync); err != nil {
		return fmt.Errorf("make %d records durable: %w", len(ended), err)
	}
	list := slices.Clone(ended)
	if d.w.cfg.Transient {
		for _, x := range list {
			x.Result.Bytes = transfer.Size(runState(x.Run).store, storeKey(x.Partition, x.Attempt))
		}
	}
	d.w.post(func() {
		if full {
			d.w.setRejecting(nil)
		}
		for _, x := range list {
			if x.Saved {
				d.w.checkpoints.remove(x.ID)
			}
			d.w.core.Stored(x)
		}
	})
	return nil
}

// appendRecord writes the record of x. Meanwhile the loop changes only Stop and Unwanted of x, and neither is
// read here.
func appendRecord(x *execution.Execution, t *task) error {
	r := x.Result
	rec := store.Record{
		Partition: int(r.Partition), Attempt: r.Attempt, Generation: r.Generation,
		Outcome: r.Outcome, Failure: r.Failure, ExitCode: r.ExitCode,
		Started: time.UnixMilli(r.StartedMs), Duration: time.Duration(r.DurationMs) * time.Millisecond,
		CPU: time.Duration(r.CPUMs) * time.Millisecond, PeakMemory: int64(r.PeakKiB) << 10,
		Digest: r.Digest,
	}
	if r.Text != nil {
		rec.Message = r.Text.Message
	}
	var logs *store.Logs
	if t != nil {
		rec.Manifest, rec.Trace, logs = t.manifest, t.trace, t.logs
	}
	st := runState(x.Run).store
	if t != nil && t.leftovers && r.Outcome == sheaf.OutcomeSucceeded {
		_ = st.MarkLeftovers() // only a hint
	}
	return st.Append(rec, logs)
}
