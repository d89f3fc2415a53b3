package fsm

import (
	"fmt"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// Sets of states that a retry distinguishes.
var (
	unfinished = table.Set(sheaf.PartitionPending, sheaf.PartitionAssigned, table.Waiting)
	retryable  = table.Set(sheaf.PartitionFailed, sheaf.PartitionCancelled)
	committed  = table.Set(sheaf.PartitionSucceeded, sheaf.PartitionReused)
)

func (s *step) retryRun(c *RetryRun) error {
	if err := s.retryAlone(c); err != nil {
		return err
	}
	r := s.Run(sheaf.RunID(c.Run))
	s.unsettle(r, allRows)
	s.unsettleBelow(r, allRows)
	return s.retryStages(r)
}

// retryAlone retries a run without the stages after it.
func (s *step) retryAlone(c *RetryRun) error {
	r := s.Run(sheaf.RunID(c.Run))
	switch {
	case r == nil:
		return s.runNotFound(c.Run)
	case r.Status == sheaf.RunMerging || r.Status == sheaf.RunReducing:
		return sheaf.Conflict.New("run " + c.Run + " is " + string(r.Status) + " its outputs").WithHint("wait until it is over, then retry")
	}
	for _, id := range r.Reads {
		if s.Peek(id) == nil {
			return sheaf.Conflict.Errorf("run %s, whose result it reads, was deleted", id).
				WithHint("submit the job again: it reads the newest result")
		} else if s.Peek(id).Result.Expired {
			return s.Peek(id).ExpiredError()
		}
	}
	if err := s.useUploads(r.Job); err != nil {
		return err
	}
	if err := s.restoreDependencies(r); err != nil {
		return err
	}
	if c.Memory > 0 {
		if err := s.retryMemory(r, sheaf.Size(c.Memory)); err != nil {
			return err
		}
	}
	if r.Partitions == nil {
		return s.retrySplit(r, c)
	}
	wanted, err := selectedPartitions(r.Run, c)
	if err != nil {
		return err
	}
	finished := r.Status.Terminal()
	before := r.Counts()
	t := r.Table()
	retryStates := retryable
	if finished { // partitions that the stop masked count as cancelled
		retryStates |= unfinished
	}
	if c.Which == RetryRun_WHICH_LOST {
		s.reply.Partitions = s.retryLost(r)
	} else {
		for _, w := range wanted {
			t.Transition(w.First, w.Last, retryStates, sheaf.PartitionPending, true)
		}
		s.reply.Partitions = before.Failed + before.Cancelled - s.remainingFailures(r, wanted, finished)
	}
	remerge, reduced := false, r.Reduce
	if s.reply.Partitions == 0 {
		remerge = c.Which == RetryRun_WHICH_FAILED && r.Status.Terminal() && r.Status != sheaf.RunSucceeded && r.NeedsMerge() &&
			(!r.Result.Sealed || r.Reduce.Error != "" || r.Job.Publish != nil && !r.Result.Published) ||
			c.Which == RetryRun_WHICH_LOST && r.Status.Terminal() && (s.reduceLost(r) || s.manifestLost(r))
		if !remerge {
			return nothingToRetry(r, c)
		}
		if c.Memory > 0 {
			return sheaf.Invalid.Errorf("no partition of run %s runs again, and the memory applies only to partitions", c.Run).
				WithField("memory").WithHint("retry without it; to give the reduce more memory, submit the job again")
		}
		if s.reduceLost(r) {
			reduced = reduced.Reset()
		}
	}
	row := s.nextGeneration(r)
	if r.Counts().Failed == 0 {
		r.ForgetErrors()
	} else {
		for _, w := range wanted {
			for i := w.First; i <= w.Last; i++ {
				r.Succeeded(i)
			}
		}
	}
	row.Status = sheaf.RunRunning
	recountAwaitingMemory(r)
	if remerge && !r.IsDownstream() { // a stage first checks its inputs again
		if reduced.Done {
			row.Reduce = reduced
		}
		s.startReduceOrMerge(r)
	}
	s.failPurged(r)
	s.reply.Status = row.Status
	return nil
}

// manifestLost reports whether the merged manifest is on a node that is down or purged.
func (s *step) manifestLost(r *state.RunTxn) bool {
	n := s.NodeByNumber(r.Result.Node)
	return s.Level() >= level.Recovery && r.Result.Sealed && (n == nil || n.Status != sheaf.NodeReady)
}

// failPurged fails the pending partitions of an ops run whose nodes were purged: no other node may run them.
func (s *step) failPurged(r *state.RunTxn) {
	if r.Nodes == nil || s.Level() < level.Recovery {
		return
	}
	for _, number := range r.Nodes {
		if s.NodeByNumber(number) == nil {
			s.failBound(r, &state.Node{Number: number}, sheaf.FailLosses, "its node was purged")
		}
	}
	s.advance(r)
}

// nothingToRetry returns the error for a retry that has nothing to run.
func nothingToRetry(r *state.RunTxn, c *RetryRun) error {
	e := sheaf.Conflict.Errorf("run %s is %s, and none of its partitions has failed or was cancelled", c.Run, r.Status).
		WithHint("see: agent job status " + c.Run)
	switch c.Which {
	case RetryRun_WHICH_LOST:
		e.Msg = fmt.Sprintf("run %s is %s, and none of its outputs is lost", c.Run, r.Status)
	case RetryRun_WHICH_PARTITIONS:
		e.Msg = fmt.Sprintf("run %s is %s, and the named partitions are under way or waiting already", c.Run, r.Status)
	}
	return e
}

// selectedPartitions returns the partitions that a retry names.
func selectedPartitions(r *state.Run, c *RetryRun) (sheaf.Ranges, error) {
	n := r.Partitions.Len()
	if c.Which == RetryRun_WHICH_FAILED && n > 0 {
		return sheaf.Ranges{{First: 0, Last: n - 1}}, nil
	}
	if c.Which != RetryRun_WHICH_PARTITIONS {
		return nil, nil
	}
	if len(c.First) == 0 || len(c.First) != len(c.Count) {
		return nil, sheaf.Invalid.New("no partitions are named")
	}
	var wanted sheaf.Ranges
	for i, first := range c.First {
		last := uint64(first) + uint64(c.Count[i]) - 1
		limit := sheaf.Ranges{{First: 0, Last: n - 1}}.String()
		if c.Count[i] == 0 || i > 0 && int(first) <= wanted[len(wanted)-1].Last {
			return nil, sheaf.Invalid.New("the partitions are not in ascending order").WithField("partition").WithLimit(limit)
		}
		if last >= uint64(n) {
			return nil, sheaf.Invalid.Errorf("run %s has no partition %d: it has %d", c.Run, max(uint64(first), uint64(n)), n).
				WithField("partition").WithLimit(limit)
		}
		wanted = wanted.AddRange(int(first), int(last))
	}
	for _, w := range wanted {
		if done := r.Partitions.Ranges(committed, w.First, 1); len(done) > 0 && done[0].First <= w.Last {
			done[0].Last = min(done[0].Last, w.Last)
			return nil, sheaf.Conflict.New("partition " + done[:1].String() + " of run " + string(r.ID) + " has succeeded").
				WithField("partition").WithHint("name only partitions that failed or were cancelled")
		}
	}
	return wanted, nil
}

// remainingFailures returns how many failed and cancelled partitions remain after a retry. If the run had finished, masked partitions that
// the retry does not name are cancelled permanently.
func (s *step) remainingFailures(r *state.RunTxn, wanted sheaf.Ranges, finished bool) int {
	t := r.Table()
	if finished {
		next := 0
		for _, w := range wanted {
			if w.First > next {
				t.Transition(next, w.First-1, unfinished, sheaf.PartitionCancelled, false)
			}
			next = w.Last + 1
		}
		if next < t.Len() {
			t.Transition(next, t.Len()-1, unfinished, sheaf.PartitionCancelled, false)
		}
	}
	c := t.Counts()
	return c[sheaf.PartitionFailed] + c[sheaf.PartitionCancelled]
}

// retryLost runs the partitions again whose committed outputs are lost or are on nodes that are down.
func (s *step) retryLost(r *state.RunTxn) int {
	t := r.Table()
	if r.Status.Terminal() && t.Len() > 0 {
		t.Transition(0, t.Len()-1, unfinished, sheaf.PartitionCancelled, false)
	}
	count := 0
	for _, l := range r.Lost {
		for i := l.First; i <= l.Last; i++ {
			if row := t.Row(i); row.State == sheaf.PartitionSucceeded {
				s.invalidate(r, i, row)
				count++
			}
		}
	}
	for i := range s.UnreachableReused(s.Peek(r.ID)) {
		if row := t.Row(i); row.State == sheaf.PartitionReused {
			s.invalidate(r, i, row)
			count++
		}
	}
	for _, c := range r.Partitions.NodeCounts() {
		n := s.NodeByNumber(c.Node)
		if c.Committed == 0 || n != nil && n.Status == sheaf.NodeReady {
			continue
		}
		for i := range r.Partitions.RowsOn(sheaf.PartitionSucceeded, c.Node) {
			if row := t.Row(i); row.State == sheaf.PartitionSucceeded {
				s.invalidate(r, i, row)
				count++
			}
		}
	}
	return count
}

// invalidatedRow returns the row of a partition whose committed or reused output must be produced again.
func invalidatedRow(row table.Row) table.Row {
	row.State, row.StartedMs, row.Attempt, row.Node = sheaf.PartitionPending, 0, 0, 0
	row.Generation++
	row.Failures, row.Losses, row.Failure = 0, 0, sheaf.FailNone
	row.Output, row.Content = table.Digest{}, 0
	return row
}

// retrySplit restarts a run that never had partitions.
func (s *step) retrySplit(r *state.RunTxn, c *RetryRun) error {
	if !r.Status.Terminal() || c.Which != RetryRun_WHICH_FAILED {
		return sheaf.Conflict.Errorf("run %s has no partitions yet", c.Run)
	}
	if r.WaitsForRows() {
		return sheaf.Conflict.New("run " + c.Run + " cannot be split: " + rowsMissing(r.Run))
	}
	s.restartSplit(r)
	s.reply.Status = r.Status
	return nil
}

func (s *step) restartSplit(r *state.RunTxn) {
	row := s.nextGeneration(r)
	row.Status = sheaf.RunPending
	row.Split = state.Exec{Fence: row.Split.Fence}
	row.Manifest = state.Manifest{}
	if row.Spread != nil {
		row.Spread = &state.Spread{Home: row.Spread.Home, Silent: row.Spread.Silent, Removed: row.Spread.Removed,
			IsPrivate: row.Spread.IsPrivate}
	}
	r.ForgetErrors()
}

// nextGeneration starts the next generation of a run, and forgets how the last one ended.
func (s *step) nextGeneration(r *state.RunTxn) *state.Run {
	row := r.Change()
	s.recordFailedGeneration(row)
	row.Generation++
	row.Stop, row.Error, row.EndedMs, row.DeadlineMs = state.StopNone, "", 0, 0
	row.Stage.Excused = 0
	row.Prepare, row.Lost, row.Conflict, row.OneCopy = nil, nil, nil, ""
	row.Result = row.Result.Carryover()
	row.Result.Superseded = row.Result.Published && s.Level() >= level.Recovery
	row.Merge, row.Reduce = state.Exec{Fence: row.Merge.Fence}, row.Reduce.Reset()
	if row.Spread != nil && s.Level() >= level.Recovery {
		s.writableSpread(r).Silent = nil // a region that came back while the run was finished has not cleared its mark
	}
	return row
}
