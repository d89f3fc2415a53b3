package executor

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/statedb"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// recovery restores the state of an earlier process: results without a verdict, executions that still run, and outputs without a record.
type recovery struct {
	cfg     *Config
	loop    *loop.Loop
	drivers *driverpool.Pool
	runs    *runTable
	logs    *taskLogs
	state   *stateWriter
	// onSettled is called once all recovered results and orphans have a verdict. Then it is set to nil.
	onSettled func()

	undecided int // recovered results without a verdict
	orphans   orphanSet
}

// run recovers. Before it returns, everything else of the earlier process has been killed, so that no execution runs twice concurrently
// when it is placed again.
func (r *recovery) run() error {
	if err := r.recoverResults(); err != nil {
		return err
	}
	saved, specs, err := r.cfg.State.Load()
	if err != nil {
		return err
	}
	adopted := r.recoverExecutions(saved, specs)
	if r.loop.Stopping() {
		return nil
	}
	r.removeStale(saved, specs, adopted)
	if err := r.findOrphans(); err != nil {
		return err
	}
	r.settleIfDecided()
	return nil
}

// recoverResults loads the durable results that are not acked.
func (r *recovery) recoverResults() error {
	return r.cfg.Store.Unacked(func(id sheaf.RunID, rec store.Record) error {
		run, err := r.runs.ensure(id)
		if err != nil {
			return err
		}
		result := &execution.Result{
			Run: run, Partition: uint32(rec.Partition), Attempt: rec.Attempt, Generation: rec.Generation,
			Outcome: rec.Outcome, Failure: rec.Failure, ExitCode: rec.ExitCode,
			StartedMs: rec.Started.UnixMilli(), DurationMs: uint32(rec.Duration.Milliseconds()),
			CPUMs: uint32(rec.CPU.Milliseconds()), PeakKiB: uint32(rec.PeakMemory >> 10), Digest: rec.Digest,
			Recovered: true,
		}
		if rec.Outcome != sheaf.OutcomeSucceeded {
			tail, err := runState(run).store.StderrTail(r.loop.Context(), rec, 2*execution.MaxStderr)
			if err != nil {
				r.loop.Log.Warn("cannot read stderr", "partition", rec.Partition, "error", err)
			}
			result.Text = &execution.Text{Message: rec.Message, Stderr: execution.LastLines(tail)}
		}
		r.undecided++
		r.loop.Core.AdoptResult(result)
		return nil
	})
}

func savedID(e statedb.Execution) string {
	return string(sheaf.NewExecutionID(e.Run, int(e.Partition), e.Attempt))
}

// recoverExecutions re-attaches to the saved executions that may still be running, and returns their IDs.
func (r *recovery) recoverExecutions(saved []statedb.Execution, specs map[sheaf.RunID][]byte) (adopted map[string]bool) {
	candidates := map[string][]statedb.Execution{}
	known := map[string][]*driverpb.Known{}
	for _, e := range saved {
		if specs[e.Run] != nil && !r.hasRecord(e) {
			candidates[e.Driver] = append(candidates[e.Driver], e)
			known[e.Driver] = append(known[e.Driver], &driverpb.Known{Execution: savedID(e), State: e.State})
		}
	}
	adopted = map[string]bool{}
	for _, found := range r.drivers.Recover(known) {
		list := candidates[found.Driver.Name]
		for _, e := range list {
			id := savedID(e)
			if !found.MayBeRunning(id) {
				continue
			}
			if err := r.adopt(e, specs[e.Run]); err != nil {
				r.loop.Log.Warn("cannot re-attach to execution", "execution", id, "error", err)
				continue
			}
			adopted[id] = true
			r.loop.Log.Info("re-attached", "execution", id)
		}
		if found.Err != nil && len(list) > 0 && !r.loop.Stopping() {
			// Reopening the driver repeats Recover for the executions that were adopted unchecked.
			r.drivers.Use(found.Driver)
		}
	}
	return adopted
}

// hasRecord reports whether an execution has ended after it was saved.
func (r *recovery) hasRecord(e statedb.Execution) bool {
	st, err := r.cfg.Store.Run(e.Run)
	if err != nil {
		return false
	}
	_, err = st.Record(int(e.Partition), e.Attempt)
	return err == nil
}

// adopt re-attaches one execution.
func (r *recovery) adopt(e statedb.Execution, encodedSpec []byte) error {
	spec := &wire.RunSpec{}
	if err := proto.Unmarshal(encodedSpec, spec); err != nil {
		return fmt.Errorf("read the run's spec: %w", err)
	}
	run, err := r.runs.add(spec)
	if err != nil {
		return err
	}
	runState(run).specSaved = true
	if runState(run).job.Reduce != nil && e.Partition == spec.GetPartitions() {
		run = r.runs.addReduce(e.Run)
	}
	if runState(run).driver == nil {
		return runState(run).taskErr
	}
	x := r.loop.Core.Adopt(run, e.Partition, e.Attempt, e.Generation, e.Time(), e.State, e.Devices)
	if run.Stages {
		ensureTask(x).space = r.cfg.Spaces.Reattach(e.Run, e.Partition, e.Attempt, e.Outputs, e.Aliases)
	}
	r.logs.open(x)
	r.logs.recoverSecrets(run)
	if !r.cfg.Store.CleanShutdown() {
		r.logs.markGap(x)
	}
	return nil
}

// removeStale removes the directories, secrets and saved state of the executions that were not adopted.
func (r *recovery) removeStale(saved []statedb.Execution, specs map[sheaf.RunID][]byte, adopted map[string]bool) {
	type space struct {
		run  sheaf.RunID
		name string
	}
	inUse := map[space]bool{}
	var stale []string
	for _, e := range saved {
		if adopted[savedID(e)] {
			inUse[space{e.Run, sandbox.AttemptName(e.Partition, e.Attempt)}] = true
		} else {
			stale = append(stale, savedID(e))
		}
	}
	if err := r.cfg.Spaces.Clean(func(run sheaf.RunID, name string) bool { return inUse[space{run, name}] }); err != nil {
		r.loop.Log.Warn("cannot remove the directories of earlier executions", "error", err)
	}
	if err := r.cfg.Secrets.Clean(func(run sheaf.RunID) bool { return r.runs.described(run) != nil }); err != nil {
		r.loop.Log.Warn("cannot remove the files of earlier secrets", "error", err)
	}
	r.state.remove(stale...)
	for id := range specs {
		if r.runs.described(id) == nil {
			r.state.removeRun(id)
		}
	}
}

// acked counts the verdicts on recovered results and orphans.
func (r *recovery) acked(keep, drop []*execution.Result) {
	r.orphansAcked(keep, drop)
	if r.onSettled == nil {
		return
	}
	for _, result := range slices.Concat(keep, drop) {
		if result.Recovered {
			r.undecided--
		}
	}
	r.settleIfDecided()
}

// settleIfDecided calls onSettled once all recovered results and orphans have their verdicts.
func (r *recovery) settleIfDecided() {
	if r.onSettled != nil && r.undecided == 0 && r.orphans.inFlight == 0 {
		r.onSettled()
		r.onSettled = nil
	}
}

// saveForNextProcess saves the executions that outlive this process, and the runs that the next one must check. The loop has ended.
func (r *recovery) saveForNextProcess() {
	var surviving []*execution.Execution
	for x := range r.loop.Core.Executions {
		if x.Phase == execution.Running && x.Recoverable() && x.Stop == execution.StopNone {
			surviving = append(surviving, x)
		}
	}
	r.state.save(surviving)
	unsettled := map[sheaf.RunID]bool{}
	for run := range r.loop.Core.Runs {
		unsettled[run.BaseID()] = true
	}
	for _, o := range r.orphans.waiting {
		unsettled[o.run] = true
	}
	r.cfg.Store.SetUnsettled(slices.Sorted(maps.Keys(unsettled)))
}
