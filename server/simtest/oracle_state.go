package simtest

import (
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// restarted records partitions that a retry or an invalidation made pending.
func (o *oracle) restarted(before, after *state.Run) {
	r := o.runs[string(after.ID)]
	r.merge.committed, r.merge.valid, r.merge.losses = 0, nil, 0
	if before.Partitions == nil {
		r.split.losses, r.split.committed = 0, 0
		return
	}
	for i := range after.Partitions.Len() {
		oldRow, newRow, s := before.Row(i), after.Partitions.Row(i), &r.parts[i]
		if (oldRow.State == sheaf.PartitionSucceeded || oldRow.State == sheaf.PartitionReused) && newRow.Generation != oldRow.Generation {
			s.committed, s.adopted = 0, false
			s.invalidations++
			s.failures, s.losses = 0, 0
			continue
		}
		if newRow.State != sheaf.PartitionPending || oldRow.State == sheaf.PartitionPending || before.Generation == after.Generation {
			continue
		}
		s.failures, s.losses = 0, 0
	}
}

// compare compares a changed run with the model.
func (o *oracle) compare(before, after *state.Snapshot, run *state.Run) {
	w := o.w
	r := o.runs[string(run.ID)]
	if r == nil {
		r = &shadowRun{}
		o.runs[string(run.ID)] = r
	}
	previous := before.Run(run.ID)
	o.checkMemory(previous, run)
	if run.Stopping() || run.Status.Terminal() {
		o.history.masked(run, previous)
		for i := range r.parts {
			r.parts[i].valid = nil
			if previous != nil && !previous.Stopping() { // the stop came before the command could end all of them
				r.parts[i].losses = int(run.Partitions.Row(i).Losses)
			}
		}
		r.split.valid = nil
		if run.Status.Terminal() {
			r.merge.valid, r.reduce.valid = nil, nil
		}
	}
	if run.Status == sheaf.RunRunning {
		r.merge.valid = nil // the running merge is no longer valid
	}
	if previous != nil && previous.Reduce.Done && !run.Reduce.Done { // its input or its output was invalidated
		r.reduce.committed = 0
		r.reduce.invalidations++
	}
	if previous != nil && previous.Reduce.Active && !run.Reduce.Active {
		r.reduce.valid = nil
	}
	if run.Reduce.Done != (r.reduce.committed != 0) || run.Reduce.Done && run.Reduce.Attempt != r.reduce.committed {
		w.fail("the reduce of %s is %+v; committed is %d", run.ID, run.Reduce, r.reduce.committed)
	}
	o.compareExec(run, "reduce", &r.reduce, run.Reduce.Exec)
	o.compareExec(run, "split", &r.split, run.Split)
	o.compareExec(run, "merge", &r.merge, run.Merge)
	o.checkLifecycle(previous, run)
	o.checkProducers(after, run)
	w.bucket.compare(run)
	if run.Partitions == nil {
		return
	}
	if r.parts == nil {
		r.parts = make([]shadow, run.Partitions.Len())
	}
	var counts table.Counts
	held := map[uint32]table.NodeCount{}
	backups := 0
	for i := range run.Partitions.Len() {
		row := run.Partitions.Row(i)
		counts[run.Row(i).State]++
		h := held[row.Node]
		switch row.State {
		case sheaf.PartitionAssigned:
			h.Assigned++
		case sheaf.PartitionSucceeded:
			h.Committed++
		}
		held[row.Node] = h
		backups += o.compareRow(after, run, i, row, &r.parts[i])
		if previous != nil && previous.Partitions != nil {
			old := previous.Partitions.Row(i)
			if old.State.Terminal() && old.State != row.State && run.Generation == previous.Generation && old.Generation == row.Generation {
				w.fail("partition %d of %s goes from %v to %v within a generation", i, run.ID, old.State, row.State)
			}
			if row.Fence < old.Fence {
				w.fail("the attempt of partition %d of %s goes back from %d to %d", i, run.ID, old.Fence, row.Fence)
			}
		}
	}
	c := run.Counts()
	if c != asCounts(run.Partitions.Len(), counts) {
		w.fail("the counts of %s are %+v; counted one by one: %v", run.ID, c, counts)
	}
	if c.Pending+c.Assigned+c.Running+c.Succeeded+c.Failed+c.Cancelled+c.Reused != c.Total {
		w.fail("the counts of %s do not sum to their total: %+v", run.ID, c)
	}
	if backups != run.Backups {
		w.fail("run %s counts %d backups and has %d", run.ID, run.Backups, backups)
	}
	for _, n := range run.NodeCounts() {
		if h := held[n.Node]; h.Assigned != n.Assigned || h.Committed != n.Committed {
			w.fail("node %d holds %+v of run %s; counted one by one: %+v", n.Node, n, run.ID, h)
		}
	}
}

func asCounts(n int, c table.Counts) sheaf.PartitionCounts {
	return sheaf.PartitionCounts{Total: n, Pending: c[0], Assigned: c[1], Running: c[2], Succeeded: c[3], Failed: c[4], Cancelled: c[5],
		Reused: c[6]}
}

// compareRow compares one partition with the model, and returns its number of backups.
func (o *oracle) compareRow(after *state.Snapshot, run *state.Run, i int, row table.Row, s *shadow) int {
	w := o.w
	if row.Fence != s.fence {
		w.fail("partition %d of %s has attempt %d, placed were %d", i, run.ID, row.Fence, s.fence)
	}
	if int(row.Failures) != s.failures {
		w.fail("partition %d of %s has %d failures; %d different ones were reported", i, run.ID, row.Failures, s.failures)
	}
	if int(row.Losses) != s.losses {
		w.fail("partition %d of %s has %d losses, not %d", i, run.ID, row.Losses, s.losses)
	}
	if row.State == sheaf.PartitionSucceeded != (s.committed != 0) || s.committed != 0 && row.Attempt != s.committed {
		w.fail("partition %d of %s is %v by attempt %d; committed is %d", i, run.ID, row.State, row.Attempt, s.committed)
	}
	o.checkCheckpoint(after, run, i, s)
	if row.State == sheaf.PartitionReused != s.adopted {
		w.fail("partition %d of %s is %v, expected %+v", i, run.ID, row.State, s)
	}
	if run.Stopping() {
		return 0
	}
	var valid []placement
	backups := 0
	if row.State == sheaf.PartitionAssigned {
		valid = append(valid, placement{row.Attempt, string(after.NodeByNumber(row.Node).ID)})
		if b := after.Backup(run.ID, i); b != nil {
			valid = append(valid, placement{b.Attempt, string(after.NodeByNumber(b.Node).ID)})
			backups++
		}
	}
	if len(valid) != len(s.valid) || slices.ContainsFunc(valid, func(p placement) bool { return !slices.Contains(s.valid, p) }) {
		w.fail("partition %d of %s: valid are %v, expected %v", i, run.ID, valid, s.valid)
	}
	if row.State == sheaf.PartitionPending && (int(row.Failures) >= run.Job.Retry.Attempts || row.Losses >= 5) {
		w.fail("partition %d of %s is pending with %d failures and %d losses", i, run.ID, row.Failures, row.Losses)
	}
	return backups
}

func (o *oracle) compareExec(run *state.Run, kind string, s *shadow, e state.Exec) {
	if e.Fence != s.fence || e.Active != (len(s.valid) == 1) || e.Active && e.Attempt != s.valid[0].attempt {
		o.w.fail("the %s of %s is %+v; expected attempt %d, valid %v", kind, run.ID, e, s.fence, s.valid)
	}
}

// checkLifecycle checks that a terminal run stays terminal, and that the verdict follows from the job's settings.
func (o *oracle) checkLifecycle(old, run *state.Run) {
	w := o.w
	if old != nil && old.Status.Terminal() && old.Generation == run.Generation {
		result := run.Result
		result.Node, result.Copy = old.Result.Node, old.Result.Copy
		if old.Status != run.Status || old.Result != result || old.Counts() != run.Counts() || old.EndedMs != run.EndedMs {
			w.fail("run %s was %s and changes: %+v to %+v", run.ID, old.Status, old.Stub(), run.Stub())
		}
	}
	c := run.Counts()
	switch run.Status {
	case sheaf.RunSucceeded:
		o.succeeded[string(run.ID)] = true
		if c.Pending+c.Assigned > 0 || c.Failed+c.Cancelled > run.Job.Failure.Tolerate.Of(c.Total) {
			w.fail("run %s has succeeded with %+v", run.ID, c)
		}
		if len(run.Job.Outputs) > 0 && c.Succeeded+c.Reused > 0 && !run.Result.Sealed {
			w.fail("run %s has succeeded unmerged", run.ID)
		}
		if run.Job.Reduce != nil && run.Result.Sealed && !run.Reduce.Done {
			w.fail("run %s has succeeded unreduced", run.ID)
		}
	case sheaf.RunFailed:
		if run.Error == "" {
			w.fail("run %s has failed without an error", run.ID)
		}
	case sheaf.RunMerging, sheaf.RunReducing:
		if c.Pending+c.Assigned > 0 {
			w.fail("run %s merges with %+v", run.ID, c)
		}
		if run.Status == sheaf.RunReducing && (run.Job.Reduce == nil || run.Reduce.Done || run.Merge.Active) {
			w.fail("run %s is reducing with %+v and merge %+v", run.ID, run.Reduce, run.Merge)
		}
	}
}

// final checks the end state against the model: no acknowledged result is missing, and committed outputs are where the log says.
func (o *oracle) final() {
	w, snap := o.w, o.w.snap()
	for _, r := range w.user.runs {
		if r.acked && !r.deleted && snap.Run(sheaf.RunID(r.id)) == nil {
			w.fail("run %s was acknowledged and is gone", r.id)
		}
	}
	for run := range snap.Runs() {
		if run.Partitions == nil {
			continue
		}
		o.checkProducers(snap, run)
		for i, row := range run.Partitions.In(sheaf.PartitionSucceeded) {
			c := w.client(snap.NodeByNumber(row.Node).ID)
			x := execution{string(run.ID), wire.Kind_KIND_PARTITION, uint32(i), row.Attempt}
			if row.Output != table.Digest(nonce(x, sheaf.NodeID(o.ranOn[x]))) && row.Output != (table.Digest{}) {
				w.fail("%v is committed with another execution's output", x)
			}
			if row.Output != (table.Digest{}) && !c.outputs[x] && !c.lostOutputs[x] {
				w.fail("%v is committed on %s, which has deleted it", x, c.id)
			}
		}
		if e := run.Reduce; e.Done {
			w.out.Reduces++
			c := w.client(snap.NodeByNumber(e.Node).ID)
			x := execution{string(run.ID), wire.Kind_KIND_REDUCE, uint32(run.Partitions.Len()), e.Attempt}
			if e.Output != (table.Digest{}) &&
				(e.Output != table.Digest(nonce(x, sheaf.NodeID(o.ranOn[x]))) || !c.outputs[x] && !c.lostOutputs[x]) {
				w.fail("%v is committed with another execution's output, or %s has deleted it", x, c.id)
			}
		}
		if run.Job.Splits() {
			o.manifest(run)
		}
	}
}

// manifest checks that the stored chunks come from the attempt that sealed them.
func (o *oracle) manifest(run *state.Run) {
	if !run.Manifest.Sealed {
		return
	}
	for i, want := range manifestChunks(string(run.ID), run.Manifest.Attempt, run.Partitions.Len()) {
		got, err := o.w.store().Chunk(run, i)
		if err != nil || string(got) != string(want.Data) {
			o.w.fail("chunk %d of %s is %q (%v), not %q", i, run.ID, got, err, want.Data)
		}
	}
}
