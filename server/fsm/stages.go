package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// This file connects downstream runs with the runs whose rows they have. settle.go has the rule for one partition.

// joinStages makes a new run a stage after the runs that its from reads.
func (s *step) joinStages(r *state.Run) error {
	var whole []sheaf.RunID // the runs whose merged results it needs
	for _, in := range r.Job.Inputs {
		id, output, isResult := sheaf.CutResult(in.Source)
		if !isResult || !r.Job.Split.IsFrom(in.Name) {
			whole = append(whole, sheaf.RunID(id))
			continue
		}
		up := s.Peek(sheaf.RunID(id))
		first := cmp.Or(up.Stage.First, up.ID)
		// A job with a key belongs to a level that has groups.
		isGrouped := up.Job.Split.GroupColumns() != nil || up.Stage.Origin != ""
		if up.Share != nil || up.Nodes != nil || up.Job.Split.HasRows() && up.Job.Split.Batched() && !isGrouped ||
			isGrouped && r.Job.Split.From.Key == nil ||
			!slices.ContainsFunc(up.Job.Outputs, func(o sheaf.Output) bool { return o.Name == output }) ||
			r.IsDownstream() && (r.Stage.First != first || !r.Job.IsLinked() && r.Stage.Origin != up.Stage.Origin) {
			return sheaf.Invalid.Errorf("the job cannot have the partitions of run %s", id).WithField("split.from").
				WithHint("submit the file with all stages")
		}
		r.Stage.Upstream, r.Stage.First, r.Stage.Depth = append(r.Stage.Upstream, up.ID), first, max(r.Stage.Depth, up.Stage.Depth+1)
		if r.Stage.Origin = up.Stage.Origin; r.Job.IsLinked() {
			r.Stage.Origin = r.ID
		}
	}
	if !r.IsDownstream() {
		return sheaf.Invalid.New("from needs the output of a job").WithField("split.from")
	}
	r.WaitsFor = slices.DeleteFunc(r.WaitsFor, func(id sheaf.RunID) bool {
		return slices.Contains(r.Stage.Upstream, id) && !slices.Contains(whole, id)
	})
	return nil
}

// addDependent lists a new run with the stages that it reads or waits for.
func (s *step) addDependent(r *state.RunTxn) {
	for _, id := range slices.Concat(r.Stage.Upstream, r.WaitsFor) {
		up := s.Run(id)
		isStage := r.IsDownstream() || up.FollowsStage || len(up.Dependents) > 0
		if isStage && !slices.Contains(up.Dependents, r.ID) {
			r.FollowsStage = true
			existing := slices.DeleteFunc(slices.Clone(up.Dependents), func(id sheaf.RunID) bool { return s.Peek(id) == nil })
			up.Change().Dependents = append(existing, r.ID)
		}
	}
	s.unsettle(r, allRows)
}

// followUpstream updates what a live run knows of its upstream runs. It stops the run if one of them cannot give it partitions.
func (s *step) followUpstream(r *state.RunTxn) {
	stage := r.Stage
	stage.AwaitsSplit, stage.AwaitsEnd, stage.Error = false, false, ""
	for _, id := range stage.Upstream {
		up := s.Run(id)
		switch isSplit := up.Partitions != nil && !up.Reuse.Pending; {
		case !up.Status.Terminal():
			stage.AwaitsSplit, stage.AwaitsEnd = stage.AwaitsSplit || !isSplit || r.Job.Split.Glob != "", true
		case up.Status == sheaf.RunCancelled || up.Stop == state.StopAfterRun || !isSplit:
			s.stop(r, state.StopAfterRun, dependencyError(up.Run))
			return
		case up.Status == sheaf.RunFailed:
			stage.Error = cmp.Or(stage.Error, up.Stage.Error, fmt.Sprintf("run %s, which is upstream, failed", id))
		}
	}
	if stage.AwaitsSplit == r.Stage.AwaitsSplit && stage.AwaitsEnd == r.Stage.AwaitsEnd && stage.Error == r.Stage.Error {
		return
	}
	row := r.Change()
	row.Stage, row.DeadlineMs = stage, 0
	if row.StartedMs != 0 {
		s.startDeadline(row)
	}
}

// mayFinishStage reports whether a run without unfinished partitions may go on to its merge. A downstream run waits for the end of its
// upstream runs, and then checks all partitions once more: an earlier run may have made a reused output again.
func (s *step) mayFinishStage(r *state.RunTxn) bool {
	if !r.IsDownstream() {
		return true
	}
	if !r.Stopping() {
		if s.followUpstream(r); r.Stopping() || r.Stage.AwaitsEnd { // a stop has advanced it
			return false
		}
		r.Change().Stage.Excused = s.settle(r, allRows)
		if c := r.Counts(); c.Pending+c.Assigned > 0 || r.Stopping() {
			return false
		}
	}
	dropCandidates(r)
	return true
}

// dropCandidates forgets the outputs of earlier runs that a downstream run has not reused after all.
func dropCandidates(r *state.RunTxn) {
	if PlantedFault == faultKeepCandidates {
		return
	}
	var kept state.Reuse
	var ranges []state.ReusedRange
	t := r.Table().View()
	for _, x := range r.Reuse.Ranges {
		for i := range x.Count {
			if t.State(int(x.First+i)) != sheaf.PartitionReused {
				continue
			}
			if n := len(ranges) - 1; i > 0 && t.State(int(x.First+i)-1) == sheaf.PartitionReused {
				ranges[n].Count++
				continue
			}
			producer, _ := kept.ProducerIndex(r.Reuse.Producers[x.Producer]) // they are fewer than before
			ranges = append(ranges, state.ReusedRange{First: x.First + i, Count: 1, Producer: producer, ProducerFirst: x.ProducerFirst + i})
		}
	}
	kept.AddRanges(ranges)
	r.Change().Reuse = kept
}

// retryStages lets the stages after a retried run continue, and the runs that have failed for want of their results.
func (s *step) retryStages(up *state.RunTxn) error {
	for _, id := range up.Dependents {
		r := s.Run(id)
		if r == nil {
			continue
		}
		isStage := slices.Contains(r.Stage.Upstream, up.ID)
		switch {
		case isStage && (r.Status == sheaf.RunMerging || r.Status == sheaf.RunReducing):
			return sheaf.Conflict.Errorf("run %s, which is downstream, is %s its outputs", id, r.Status).
				WithHint("wait until it is over, then retry")
		case !r.Status.Terminal() && isStage && r.Partitions != nil && r.Table().Len() > 0:
			r.Table().Transition(0, r.Table().Len()-1, table.Set(sheaf.PartitionCancelled), table.Waiting, true)
			s.unsettle(r, allRows)
		case !r.Status.Terminal():
		case (isStage || r.Stop == state.StopAfterRun) && s.mayReopen(r):
			s.reopen(r)
		default:
			continue
		}
		if err := s.retryStages(r); err != nil {
			return err
		}
	}
	return nil
}

// mayReopen reports whether an ended run still has all that it needs, and no user has cancelled it.
func (s *step) mayReopen(r *state.RunTxn) bool {
	isGone := func(id sheaf.RunID) bool { return s.Peek(id) == nil || s.Peek(id).Result.Expired }
	hasFailed := func(id sheaf.RunID) bool {
		x := s.Run(id)
		return x == nil || x.Status.Terminal() && x.Status != sheaf.RunSucceeded
	}
	return r.Status != sheaf.RunCancelled && !isGone(r.ID) && !slices.ContainsFunc(r.Reads, isGone) &&
		!slices.ContainsFunc(r.WaitsFor, hasFailed) && !r.WaitsForRows() && s.useUploads(r.Job) == nil
}

// reopen starts the next generation of an ended run, in which all partitions without an output run.
func (s *step) reopen(r *state.RunTxn) {
	r.Change().WaitsFor = slices.DeleteFunc(slices.Clone(r.WaitsFor), func(id sheaf.RunID) bool {
		return s.Run(id).Status == sheaf.RunSucceeded
	})
	if r.Partitions == nil {
		s.restartSplit(r)
	} else {
		if t := r.Table(); t.Len() > 0 {
			t.Transition(0, t.Len()-1, retryable|unfinished, sheaf.PartitionPending, true)
		}
		s.nextGeneration(r).Status = sheaf.RunRunning
		r.ForgetErrors()
	}
	s.unsettle(r, allRows)
	s.reply.Freed, s.reply.Invalidated = append(s.reply.Freed, r.ID), append(s.reply.Invalidated, r.ID)
}
