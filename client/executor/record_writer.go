package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// While more of its run waits on this node, a success is not sent immediately anyway. So its record waits for up to linger, or
// until there are fullBatch of them: a sync takes as much CPU time as several short executions.
const (
	linger    = 10 * time.Millisecond
	fullBatch = 256
)

// recordWriter makes records durable in batches: executions that end during a sync form the next batch. Under light load a batch
// is one record, written immediately.
type recordWriter struct {
	cfg   *Config
	loop  *loop.Loop
	link  *uplink.Link
	state *stateWriter

	mu        sync.Mutex
	ended     []*execution.Execution
	acks      map[*store.Run][]store.Key
	deletes   []deletion
	onDeleted func()        // called after deletes
	wake      chan struct{} // of size 1
}

type deletion struct {
	run *store.Run
	key store.Key
}

func newRecordWriter(cfg *Config, l *loop.Loop, link *uplink.Link, state *stateWriter) *recordWriter {
	return &recordWriter{cfg: cfg, loop: l, link: link, state: state, acks: map[*store.Run][]store.Key{}, wake: make(chan struct{}, 1)}
}

// add queues the records of ended executions, and the verdicts on results. The loop calls it.
func (w *recordWriter) add(ended []*execution.Execution, keep, drop []*execution.Result) {
	if len(ended)+len(keep)+len(drop) == 0 {
		return
	}
	w.mu.Lock()
	first := len(w.ended) == 0
	w.ended = append(w.ended, ended...)
	urgent := len(keep)+len(drop) > 0 || len(w.ended) >= fullBatch || slices.ContainsFunc(ended, mustNotLinger)
	for _, r := range keep {
		w.addAck(r)
	}
	for _, r := range drop {
		w.addAck(r)
		if mayHaveFiles(r) {
			w.deletes = append(w.deletes, deletion{runState(r.Run).store, storeKey(r.Partition, r.Attempt)})
		}
	}
	w.mu.Unlock()
	if urgent {
		wait.Notify(w.wake)
	} else if first {
		time.AfterFunc(linger, func() { wait.Notify(w.wake) })
	}
}

func mustNotLinger(x *execution.Execution) bool {
	return !x.Run.Queued() || x.Result.Outcome != sheaf.OutcomeSucceeded
}

// mayHaveFiles reports whether the store may have outputs or a checkpoint of a result.
func mayHaveFiles(r *execution.Result) bool {
	run := runState(r.Run)
	if r.Orphan || run.spec == nil { // nothing is known about its job
		return true
	}
	return len(run.job.Outputs) > 0 || run.job.Task.Checkpoint
}

func (w *recordWriter) addAck(r *execution.Result) {
	if r.Orphan { // it has no record
		return
	}
	st := runState(r.Run).store
	w.acks[st] = append(w.acks[st], storeKey(r.Partition, r.Attempt))
}

// afterDeletions calls f once the outputs that were dropped so far are deleted. It may be called once.
func (w *recordWriter) afterDeletions(f func()) {
	w.mu.Lock()
	w.onDeleted = f
	w.mu.Unlock()
	wait.Notify(w.wake)
}

// run writes until ctx is done, and then the rest of the queue. An error means that the disk cannot be trusted
// any more.
func (w *recordWriter) run(ctx context.Context) error {
	var ended []*execution.Execution
	acks := map[*store.Run][]store.Key{}
	var deletes []deletion
	for {
		w.wait(ctx)
		w.mu.Lock()
		ended, w.ended = w.ended, ended[:0]
		acks, w.acks = w.acks, acks
		deletes, w.deletes = w.deletes, deletes[:0]
		onDeleted := w.onDeleted
		w.onDeleted = nil
		w.mu.Unlock()
		if len(ended)+len(acks)+len(deletes) == 0 && ctx.Err() != nil {
			return nil
		}
		if err := w.write(ctx, ended); err != nil {
			if ctx.Err() == nil {
				w.loop.Post(func() { w.loop.Fail(err) })
			}
			return err
		}
		// Delete before writing the acks: after a crash the client queries the servers again about the outputs that are left.
		for _, x := range deletes {
			if err := x.run.DeleteOutput(x.key); err != nil {
				w.loop.Log.Warn("cannot delete output", "partition", x.key.Partition, "attempt", x.key.Attempt, "error", err)
			}
		}
		if onDeleted != nil {
			onDeleted()
		}
		for run, keys := range acks {
			if err := run.Ack(keys); err != nil {
				w.loop.Log.Warn("cannot record acks", "error", err)
			}
		}
		clear(acks)
		clear(ended)
		clear(deletes)
	}
}

// wait returns when a batch is due or ctx is done. If none is due yet, it first closes the store's idle files.
func (w *recordWriter) wait(ctx context.Context) {
	if len(w.wake) == 0 && ctx.Err() == nil {
		w.cfg.Store.CloseIdle()
	}
	select {
	case <-w.wake:
	case <-ctx.Done():
	}
}

// write makes a batch durable. If the disk is full, it waits for free space.
func (w *recordWriter) write(ctx context.Context, ended []*execution.Execution) error {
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
				w.loop.Post(func() { w.link.Reject(err) })
			}
			if wait.Sleep(ctx, uplink.NoSpaceDelay) != nil {
				return nil //nolint:nilerr // a result that is not durable is not sent, and its partition runs again
			}
		}
	}
	var repeated []*execution.Execution
	for _, x := range ended {
		if err := retry(func() error { return appendRecord(x) }); errors.Is(err, store.ErrOtherExecution) {
			repeated = append(repeated, x)
		} else if err != nil {
			return fmt.Errorf("store the record of %s: %w", x.ID, err)
		}
	}
	if err := retry(w.cfg.Store.Sync); err != nil {
		return fmt.Errorf("make %d records durable: %w", len(ended), err)
	}
	list := slices.Clone(ended)
	if w.cfg.Transient {
		for _, x := range list {
			x.Result.Bytes = transfer.Size(runState(x.Run).store, storeKey(x.Partition, x.Attempt))
		}
	}
	w.loop.Post(func() {
		if full {
			w.link.Accept()
		}
		for _, x := range repeated { // readers would get the logs of the other execution
			x.Result.Lose(store.ErrOtherExecution.Error())
		}
		for _, x := range list {
			if x.Saved {
				w.state.remove(x.ID)
			}
			w.loop.Core.Stored(x)
		}
	})
	return nil
}

// appendRecord writes the record of x. Meanwhile the loop changes only Stop and Unwanted of x, and neither is
// read here.
func appendRecord(x *execution.Execution) error {
	r, t := x.Result, findTask(x)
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
		rec.Manifest, rec.Trace, logs = t.manifest, t.trace, t.log.store
	}
	st := runState(x.Run).store
	if t != nil && r.Outcome == sheaf.OutcomeSucceeded {
		st.NoteFiles(t.leftovers, t.hasFiles)
		if t.wroteInputs {
			_ = st.MarkLeftovers() // only a hint
		}
	}
	return st.Append(rec, logs)
}
