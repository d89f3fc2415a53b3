package fsm

import (
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// These commands belong to runs over several regions. Their home region places partitions on another region like on a node, with the same
// attempts, sessions and answers. A region is never lost like a node: the job decides what happens to the share of an unreachable region.

// checkRegion rejects a registration that mixes up nodes and regions.
func (s *step) checkRegion(n *state.Node, region string) error {
	switch {
	case s.Level() < level.Regions && region != "":
		return sheaf.Conflict.Errorf("the log is at level %d, and regions need level %d", s.Level(), level.Regions)
	case s.Level() < level.Regions:
		return nil
	case region != "" && n.ID != sheaf.RegionNode(region):
		return sheaf.Invalid.Errorf("region %s registers as node %s", region, n.ID)
	case region == "" && sheaf.IsRegionNode(n.ID):
		return sheaf.Invalid.Errorf("node ID %q is reserved for regions", n.ID).WithField("node").
			WithHint("give this agent an empty data directory")
	}
	return nil
}

// clearSilence makes a region that was silent for too long eligible for partitions again.
func (s *step) clearSilence(n *state.Node) {
	for _, id := range s.LiveRuns() {
		if x := s.Peek(id).Spread; x != nil && slices.Contains(x.Silent, n.Number) {
			s.writableSpread(s.Run(id)).Silent = slices.DeleteFunc(slices.Clone(x.Silent), func(r uint32) bool { return r == n.Number })
		}
	}
}

// writableSpread returns the regions of a run for writing.
func (s *step) writableSpread(r *state.RunTxn) *state.Spread {
	clone := *r.Spread
	r.Change().Spread = &clone
	return &clone
}

// countRegionFailure records an attempt at a partition that has failed on n, if the run has several regions.
func (s *step) countRegionFailure(r *state.RunTxn, n *state.Node, f *endFailure) {
	if r.Spread == nil || n == nil || s.Level() < level.Relative {
		return
	}
	region, failures := r.Spread.NodeRegion(n), map[string]state.RegionFailures{}
	maps.Copy(failures, r.Spread.Failures)
	failures[region] = state.RegionFailures{Count: failures[region].Count + 1, Last: f.message}
	s.writableSpread(r).Failures = failures
}

// distribute decides which regions may run which partitions of a new run.
func (s *step) distribute(r *state.Run, home string) error {
	switch {
	case s.Level() < level.Regions:
		return sheaf.Conflict.Errorf("runs over several regions need level %d of the log, and it is at level %d", level.Regions, s.Level()).
			WithField("multiregion").WithHint("`agent operator level` shows which servers to upgrade")
	case home == "":
		return sheaf.Invalid.New("this region belongs to no federation").WithField("multiregion").
			WithHint("remove the multiregion block, or submit the job to a region of a federation")
	}
	r.Spread = &state.Spread{Home: home, IsPrivate: s.Level() >= level.Shares}
	if r.Job.Split != nil {
		return nil // the seals of its listings do it
	}
	r.Spread.Parts = countedParts(r.Job)
	if last := r.Spread.Parts[len(r.Spread.Parts)-1]; int(last.First+last.Count) != r.Job.Count {
		return sheaf.Invalid.Errorf("the regions have %d partitions together, and the job has %d", last.First+last.Count, r.Job.Count).
			WithField("multiregion.regions").WithHint("leave out count of the job")
	}
	if r.Partitions == nil { // it has a split nevertheless
		r.Spread.Parts = nil
	}
	return nil
}

// countedParts returns the parts of a job without a split.
func countedParts(job *sheaf.Job) (parts []state.Part) {
	if !job.Multiregion.HasShares() {
		return []state.Part{{Count: uint32(job.Count)}}
	}
	first := uint32(0)
	for _, x := range job.Multiregion.Regions {
		if x.Count > 0 {
			parts = append(parts, state.Part{First: first, Count: uint32(x.Count), Region: x.Name})
			first += uint32(x.Count)
		}
	}
	return parts
}

// regionSilent applies the job's choice for a region that has been silent for too long. A region that never registered is silent too. No
// run waits for a region that was removed.
func (s *step) regionSilent(c *RegionSilent) error {
	r := s.Run(sheaf.RunID(c.Run))
	n := s.Node(sheaf.RegionNode(c.Region))
	recovery := s.Level() >= level.Recovery
	if n == nil && recovery {
		n = &state.Node{Remote: c.Region} // with number 0, which holds nothing
	}
	switch {
	case r == nil:
		return s.runNotFound(c.Run)
	case r.Spread == nil || n == nil:
		return sheaf.NotFound.Errorf("run %s does not use region %s", c.Run, c.Region)
	case n.Session != c.Session || r.Status.Terminal() || r.Result.Publishing:
		return nil
	case c.Blocked: // it keeps its outputs, and gets partitions again once it can take them
		s.unreserve(r, c.Region)
		return nil
	case !recovery && (r.Stopping() || slices.Contains(r.Spread.Silent, n.Number)):
		return nil
	case r.Stopping(): // it merges the outputs that it can reach
		if !r.WaitsIndefinitely() && r.Partitions != nil {
			s.resume(r, s.invalidateOn(r, n))
		}
		return nil
	case r.WasRemoved(s, c.Region):
		reason := "region " + c.Region + " was removed"
		s.moveFrom(r, n, reason, true)
		if r.NoRegionLeft(s) && r.Counts().Pending > 0 {
			s.stopForRegion(r, n, reason)
		}
		return nil
	}
	reason := fmt.Sprintf("region %s did not answer for %s", c.Region, r.Job.Multiregion.Grace)
	switch choice := r.Job.Multiregion.Unreachable; choice {
	case sheaf.UnreachableMove:
		s.moveFrom(r, n, reason, false)
	case sheaf.UnreachableSkip:
		s.skipRegion(r, n, reason)
	case sheaf.UnreachableFail:
		if s.needsRegion(r, n) || s.lastResort(r, n) {
			s.stopForRegion(r, n, reason)
		}
	default:
		return nil
	}
	if !r.Status.Terminal() && n.Number != 0 && !slices.Contains(r.Spread.Silent, n.Number) {
		x := s.writableSpread(r)
		x.Silent = append(slices.Clone(x.Silent), n.Number)
		slices.Sort(x.Silent)
	}
	return nil
}

// needsRegion reports whether a run cannot end without a region: the region has partitions of it or their outputs, or only
// that region may run some.
func (s *step) needsRegion(r *state.RunTxn, n *state.Node) bool {
	return r.Holds(n) || r.Awaits(n.Remote) || s.Origins().ReusesFrom(r.Run, n.Number)
}

// lastResort reports whether a region is the only one left for the partitions that any region may run.
func (s *step) lastResort(r *state.RunTxn, n *state.Node) bool {
	return s.Level() >= level.Recovery && r.LastResort(s, n.Remote)
}

// invalidateOn invalidates the outputs that a region stores, and returns their number.
func (s *step) invalidateOn(r *state.RunTxn, n *state.Node) (count int) {
	for i, row := range s.storedIn(r, n) {
		s.invalidate(r, i, row)
		count++
	}
	return count
}

// unreserve lets any region run the fixed share of a region.
func (s *step) unreserve(r *state.RunTxn, region string) {
	x := s.writableSpread(r)
	x.Parts = slices.Clone(x.Parts)
	for i := range x.Parts {
		if p := &x.Parts[i]; p.Region == region && !p.Bound {
			p.Region = ""
		}
	}
}

// moveFrom lets other regions run everything that a region has of a run. Partitions whose inputs only that region can
// read wait for it or, with final, fail.
func (s *step) moveFrom(r *state.RunTxn, n *state.Node, reason string, final bool) {
	if r.Split.Active && r.Split.Node == n.Number {
		s.endExec(r, wire.Kind_KIND_SPLIT, endFree{})
	}
	if final && s.needsRegion(r, n) && r.Partitions == nil {
		s.stopForRegion(r, n, reason+", before it had listed its inputs")
	}
	if r.Partitions == nil {
		return
	}
	s.unreserve(r, n.Remote)
	for i, row := range s.rowsOn(r, n, sheaf.PartitionAssigned) {
		if final || !r.Spread.PartAt(i).Bound {
			s.endAttempt(r, i, row.Attempt, n, endFree{})
		}
	}
	invalidated := 0
	for i, row := range s.storedIn(r, n) {
		if final || !r.Spread.PartAt(i).Bound {
			s.invalidate(r, i, row)
			invalidated++
		}
	}
	if final {
		for _, p := range r.Spread.Parts {
			if p.Region == n.Remote {
				s.failPart(r, p, reason)
			}
		}
	}
	s.resume(r, invalidated)
}

// skipRegion fails everything that a region has of a run or was to run.
func (s *step) skipRegion(r *state.RunTxn, n *state.Node, reason string) {
	if r.Partitions == nil {
		if s.needsRegion(r, n) {
			s.stopForRegion(r, n, reason+", before it had listed its inputs")
		}
		return
	}
	invalidated, last := 0, s.lastResort(r, n)
	for i, row := range s.storedIn(r, n) {
		s.invalidate(r, i, row)
		invalidated++
		s.failForRegion(r, i, reason)
	}
	for i, row := range s.rowsOn(r, n, sheaf.PartitionAssigned) {
		s.endAttempt(r, i, row.Attempt, n, endFree{})
		s.failForRegion(r, i, reason)
	}
	for _, p := range r.Spread.Parts {
		if p.Region == n.Remote || p.Region == "" && last {
			s.failPart(r, p, reason)
		}
	}
	s.resume(r, invalidated)
}

// stopForRegion fails a run because of a region. Outputs stored there are invalidated, so that the others can be merged.
func (s *step) stopForRegion(r *state.RunTxn, n *state.Node, reason string) {
	if r.Partitions != nil {
		s.invalidateOn(r, n)
	}
	s.stop(r, state.StopRegion, reason)
}

// rowsOn returns the partitions in a state that a region has, with their rows before this entry.
func (s *step) rowsOn(r *state.RunTxn, n *state.Node, want sheaf.PartitionState) iter.Seq2[int, table.Row] {
	return func(yield func(int, table.Row) bool) {
		for i := range r.Partitions.RowsOn(want, n.Number) {
			if row := r.Table().Row(i); row.State == want && row.Node == n.Number && !yield(i, row) {
				return
			}
		}
	}
}

// storedIn is rowsOn for the outputs that a region stores, including those that the run has reused.
func (s *step) storedIn(r *state.RunTxn, n *state.Node) iter.Seq2[int, table.Row] {
	var reused []int
	for i := range s.Origins().ReusedOn(r.Run, n.Number) {
		reused = append(reused, i)
	}
	return func(yield func(int, table.Row) bool) {
		for i, row := range s.rowsOn(r, n, sheaf.PartitionSucceeded) {
			if !yield(i, row) {
				return
			}
		}
		for _, i := range reused {
			if row := r.Table().Row(i); row.State == sheaf.PartitionReused && !yield(i, row) {
				return
			}
		}
	}
}

// resume resumes a run whose outputs were invalidated, or advances it.
func (s *step) resume(r *state.RunTxn, invalidated int) {
	if invalidated > 0 && (r.Status == sheaf.RunMerging || r.Status == sheaf.RunReducing) {
		row := r.Change()
		row.Status = sheaf.RunRunning
		row.Merge, row.Reduce = state.Exec{Fence: row.Merge.Fence}, row.Reduce.Reset()
	}
	s.advance(r)
}

// failPart fails the pending partitions of a part.
func (s *step) failPart(r *state.RunTxn, p state.Part, reason string) {
	for i := int(p.First); i < int(p.First+p.Count) && !r.Stopping(); i++ {
		s.failForRegion(r, i, reason)
	}
}

// failForRegion fails a pending partition because of its region.
func (s *step) failForRegion(r *state.RunTxn, i int, reason string) {
	t := r.Table()
	row := t.Row(i)
	if row.State != sheaf.PartitionPending || r.Stopping() {
		return
	}
	row.State, row.Failure, row.ExitCode, row.StartedMs = sheaf.PartitionFailed, sheaf.FailRegion, -1, 0
	t.Set(i, row)
	r.Failed(i, state.ErrorItem{Kind: sheaf.FailRegion, ExitCode: -1, Message: reason})
	s.applyFailurePolicy(r, "")
}

// abandonRegion lets other regions run a run's share of a region that cannot prepare it. n is the row of that region, or
// the last node of the home that has failed to.
func (s *step) abandonRegion(r *state.RunTxn, n *state.Node, reason string) {
	if r.Spread == nil || r.Partitions == nil {
		return
	}
	if n.Remote == "" && (s.Level() < level.Recovery || r.Status == sheaf.RunReducing || s.preparableLocally(r)) {
		return
	}
	x, region := s.writableSpread(r), r.Spread.NodeRegion(n)
	x.Parts = slices.Clone(x.Parts)
	for i := range x.Parts {
		switch p := &x.Parts[i]; {
		case p.Region != region:
		case p.Bound:
			s.failPart(r, *p, fmt.Sprintf("region %s cannot run it: %s", region, reason))
		default:
			p.Region = ""
		}
	}
}

// failUnpreparable fails partitions that are pending again although their only region cannot prepare the run.
func (s *step) failUnpreparable(r *state.RunTxn) {
	for _, m := range r.Prepare {
		if n := s.NodeByNumber(m.Node); n != nil && m.Exhausted {
			s.abandonRegion(r, n, m.Error)
		}
	}
	s.advance(r)
}

// removeRegion ends all claims of a region. Committed outputs stored there are lost.
func (s *step) removeRegion(c *RemoveRegion) error {
	if _, known := s.Home(c.Region); !known && s.Node(sheaf.RegionNode(c.Region)) == nil {
		return sheaf.NotFound.Errorf("region %q has no claims here", c.Region).WithField("region").
			WithHint("`agent region list` shows the regions")
	}
	if n := s.Node(sheaf.RegionNode(c.Region)); n != nil {
		for _, id := range s.LiveRuns() {
			if r := s.Run(id); r.Spread != nil && !r.Result.Publishing && !r.Stopping() {
				s.moveFrom(r, n, "region "+c.Region+" was removed", true)
			}
		}
		s.DeleteNode(n)
	}
	var shares, local []sheaf.RunID
	for r := range s.Runs() {
		if r.Share != nil && r.Share.Home == c.Region {
			shares = append(shares, r.ID)
		}
		if r.Spread != nil && s.Level() >= level.Recovery && r.ListsRegion(c.Region) && !slices.Contains(r.Spread.Removed, c.Region) {
			local = append(local, r.ID)
		}
	}
	for _, id := range local { // finished runs too, since a retry must not wait for the region
		x := s.writableSpread(s.Run(id))
		x.Removed = append(slices.Clip(x.Removed), c.Region)
	}
	for _, id := range shares {
		r := s.Run(id)
		if !r.Status.Terminal() {
			r.Change().Stop = state.StopCancelled
			s.finish(r, sheaf.RunCancelled, "")
		}
		if err := s.deleteWithTombstone(r); err != nil {
			return err
		}
	}
	s.DeleteHome(c.Region)
	return nil
}
