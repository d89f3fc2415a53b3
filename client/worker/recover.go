package worker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/client/checkpoint"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// recover restores the state of an earlier process: unacked results, and executions that still run. Before
// it returns, it kills everything else of that process, so that no execution runs twice concurrently when it is
// placed again.
func (w *Worker) recover(ctx context.Context) error {
	w.now = time.Now()
	if err := w.recoverUnknown(); err != nil {
		return err
	}
	if err := w.recoverResults(); err != nil {
		return err
	}
	saved, specs, err := w.cfg.Checkpoint.Load()
	if err != nil {
		return err
	}
	var stale []string
	byDriver := map[string][]checkpoint.Execution{}
	for _, e := range saved {
		id := string(sheaf.NewExecutionID(e.Run, int(e.Partition), e.Attempt))
		if w.hasRecord(e) || w.driverStates[e.Driver] == nil || specs[e.Run] == nil {
			stale = append(stale, id)
			continue
		}
		byDriver[e.Driver] = append(byDriver[e.Driver], e)
	}
	adopted, lost := w.recoverDrivers(ctx, byDriver, specs)
	if ctx.Err() != nil {
		return nil
	}
	stale = append(stale, lost...)
	if err := w.cfg.Spaces.Clean(func(run sheaf.RunID, attempt string) bool { return adopted[string(run)+"."+attempt] }); err != nil {
		w.log.Warn("cannot remove the directories of earlier executions", "error", err)
	}
	if err := w.cfg.Secrets.Clean(func(run sheaf.RunID) bool {
		return w.core.Run(run) != nil && runState(w.core.Run(run)).spec != nil
	}); err != nil {
		w.log.Warn("cannot remove the files of earlier secrets", "error", err)
	}
	w.checkpoints.add(func() error { return w.checkpoints.file.Remove(stale) })
	for id := range specs {
		if w.core.Run(id) == nil || runState(w.core.Run(id)).spec == nil {
			w.checkpoints.removeRun(id)
		}
	}
	return w.findOrphans()
}

// hasRecord reports whether an execution in the checkpoint already has a record: it ended after the checkpoint
// was written.
func (w *Worker) hasRecord(e checkpoint.Execution) bool {
	st, err := w.cfg.Store.Run(e.Run)
	if err != nil {
		return false
	}
	_, err = st.Record(int(e.Partition), e.Attempt)
	return err == nil
}

// recoverDrivers fingerprints every driver and has it re-attach to its executions.
func (w *Worker) recoverDrivers(ctx context.Context, saved map[string][]checkpoint.Execution,
	specs map[sheaf.RunID][]byte) (adopted map[string]bool, lost []string) {
	type reply struct {
		engine  *driverState
		running []string
		err     error
	}
	var mu sync.Mutex
	var replies []reply
	var wg sync.WaitGroup
	for name, e := range w.driverStates {
		wg.Go(func() {
			a := reply{engine: e}
			e.setFingerprint(e.driver.Fingerprint(ctx))
			var known []*driverpb.Known
			for _, x := range saved[name] {
				known = append(known,
					&driverpb.Known{Execution: string(sheaf.NewExecutionID(x.Run, int(x.Partition), x.Attempt)), State: x.State})
			}
			a.running, a.err = e.driver.Recover(w.ctx, known)
			if a.err == nil && len(a.running) == 0 && !w.cfg.KeepDrivers {
				e.driver.Rest()
			}
			mu.Lock()
			defer mu.Unlock()
			replies = append(replies, a)
		})
	}
	wg.Wait()
	w.now = time.Now()
	slices.SortFunc(replies, func(a, b reply) int { return strings.Compare(a.engine.driver.Name, b.engine.driver.Name) })
	adopted = map[string]bool{}
	for _, a := range replies {
		running := map[string]bool{}
		for _, id := range a.running {
			running[id] = true
		}
		switch {
		case a.err != nil && ctx.Err() == nil:
			w.log.Warn("driver cannot recover its executions", "driver", a.engine.driver.Name, "error", a.err)
		case a.err == nil && (len(a.running) > 0 || w.cfg.KeepDrivers):
			a.engine.phase, a.engine.lastUsed = driverOpen, w.now
		}
		for _, x := range saved[a.engine.driver.Name] {
			id := string(sheaf.NewExecutionID(x.Run, int(x.Partition), x.Attempt))
			// A driver that could not check may still have it running.
			if a.err == nil && !running[id] {
				lost = append(lost, id)
				continue
			}
			if err := w.adopt(x, specs[x.Run]); err != nil {
				w.log.Warn("cannot re-attach to execution", "execution", id, "error", err)
				lost = append(lost, id)
				continue
			}
			adopted[string(x.Run)+"."+sandbox.AttemptName(x.Partition, x.Attempt)] = true
			w.log.Info("re-attached", "execution", id)
		}
		if a.err != nil && len(saved[a.engine.driver.Name]) > 0 && ctx.Err() == nil {
			w.open(a.engine)
		}
	}
	return adopted, lost
}

// adopt re-attaches one execution that is still running.
func (w *Worker) adopt(e checkpoint.Execution, spec []byte) error {
	s := &wire.RunSpec{}
	if err := proto.Unmarshal(spec, s); err != nil {
		return fmt.Errorf("read the run's spec: %w", err)
	}
	r, err := w.addRun(s)
	if err != nil {
		return err
	}
	runState(r).specSaved = true
	if runState(r).job.Reduce != nil && e.Partition == s.GetPartitions() {
		r = w.addReduce(e.Run)
	}
	d := runState(r)
	if d.driverState == nil {
		return d.taskErr
	}
	x := w.core.Adopt(r, e.Partition, e.Attempt, e.Generation, e.Time(), e.State, e.Devices)
	t := ensureTask(x)
	if r.Stages {
		t.space = w.cfg.Spaces.Reattach(e.Run, e.Partition, e.Attempt, e.Outputs)
	}
	w.openLogs(x, t)
	w.recoverSecrets(r)
	if !w.cfg.Store.CleanShutdown() {
		w.markGap(x.ID)
	}
	return nil
}

// gapMark is added to the log of a task if the process that read its output was killed, and may not have written it all.
const gapMark = "\n[… the process that read its output was killed: what it printed just before may be missing here and in stdout …]\n"

// markGap warns that output may be missing in the logs of a running task.
func (w *Worker) markGap(id string) {
	w.handleLog(&driverpb.Log{Execution: id, Stderr: true, Data: []byte(gapMark)})
}

// recoverResults loads the durable results that are not acked.
func (w *Worker) recoverResults() error {
	return w.cfg.Store.Unacked(func(id sheaf.RunID, rec store.Record) error {
		r, err := w.ensureRun(id)
		if err != nil {
			return err
		}
		res := &execution.Result{
			Run: r, Partition: uint32(rec.Partition), Attempt: rec.Attempt, Generation: rec.Generation,
			Outcome: rec.Outcome, Failure: rec.Failure, ExitCode: rec.ExitCode,
			StartedMs: rec.Started.UnixMilli(), DurationMs: uint32(rec.Duration.Milliseconds()),
			CPUMs: uint32(rec.CPU.Milliseconds()), PeakKiB: uint32(rec.PeakMemory >> 10), Digest: rec.Digest,
			Ignored: rec.Outcome == sheaf.OutcomeFailed && rec.Digest != [32]byte{}, Recovered: true,
		}
		if rec.Outcome != sheaf.OutcomeSucceeded {
			res.Text = &execution.Text{Message: rec.Message, Stderr: w.stderrTail(runState(r).store, rec)}
		}
		w.holder.recovering++
		w.core.AdoptResult(res)
		return nil
	})
}

// stderrTail reads the last lines of a record's stderr.
func (w *Worker) stderrTail(st *store.Run, rec store.Record) string {
	end, err := st.StderrTail(w.ctx, rec, 2*execution.MaxStderr)
	if err != nil {
		w.log.Warn("cannot read stderr", "partition", rec.Partition, "error", err)
	}
	return execution.LastLines(end)
}

// saveOnShutdown writes the executions that outlive this process to the checkpoint. The loop has ended.
func (w *Worker) saveOnShutdown() {
	var list []*execution.Execution
	for x := range w.core.Executions {
		if x.Phase == execution.Running && x.Recoverable() && x.Stop == execution.StopNone {
			list = append(list, x)
		}
	}
	w.save(list)
	unsettled := map[sheaf.RunID]bool{}
	for r := range w.core.Runs {
		unsettled[r.BaseID()] = true
	}
	for _, s := range w.orphans.waiting {
		unsettled[s.id] = true
	}
	w.cfg.Store.SetUnsettled(slices.Sorted(maps.Keys(unsettled)))
}

// Follow makes the logs of a running local execution readable, even if it has not printed yet. It reports
// whether there is such an execution; attempt 0 is any.
func (w *Worker) Follow(ctx context.Context, run sheaf.RunID, partition, attempt uint32) (running bool) {
	_ = w.call(ctx, func() { // an error means that nothing runs any more
		for _, kind := range [...]wire.Kind{wire.Kind_KIND_PARTITION, wire.Kind_KIND_REDUCE} {
			r := w.core.Run(execution.RunKey(run, kind))
			if r == nil {
				continue
			}
			for x := range r.Executions {
				if x.Partition == partition && (attempt == 0 || x.Attempt == attempt) {
					running = true
					w.openLogs(x, ensureTask(x))
				}
			}
		}
	})
	return running
}
