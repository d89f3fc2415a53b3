package fsm

import (
	"fmt"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// applyPlan places the executions that still fit. Only this command raises a partition's attempt.
func (s *step) applyPlan(c *ApplyPlan) error {
	s.reply.Placed = make([]PlacementResult, len(c.Placements))
	for i, p := range c.Placements {
		s.reply.Placed[i] = s.place(p)
	}
	return nil
}

func (s *step) place(p *Placement) PlacementResult {
	want := 1
	if p.Kind == wire.Kind_KIND_PARTITION {
		want = 0
		for _, n := range p.Count {
			want += int(n)
		}
	}
	r := s.Run(sheaf.RunID(p.Run))
	n := s.Node(sheaf.NodeID(p.Node))
	if reason := s.placementError(r, n, p); reason != "" {
		return PlacementResult{Rejected: want, Reason: reason}
	}
	var placed PlacementResult
	before := r.Counts()
	switch {
	case p.Kind == wire.Kind_KIND_SPLIT:
		placed = s.placeSplit(r, n)
	case p.Kind == wire.Kind_KIND_MERGE:
		placed = s.placeMerge(r, n)
	case p.Kind == wire.Kind_KIND_REDUCE:
		placed = s.placeReduce(r, n)
	case p.Backup:
		placed = s.placeBackups(r, n, p)
	default:
		placed = s.placePartitions(r, n, p)
	}
	if placed.Executions != nil {
		s.markStarted(r)
		s.noteSharedFiles(r, n, p.Kind, before.Assigned+before.Succeeded == 0)
	}
	return placed
}

// placementError returns why a placement is rejected as a whole, or "" if some of it may succeed.
func (s *step) placementError(r *state.RunTxn, n *state.Node, p *Placement) string {
	switch {
	case r == nil:
		return "the run does not exist"
	case r.Status.Terminal():
		return "the run is " + string(r.Status)
	case r.Paused():
		return "the run is held"
	case len(r.WaitsFor) > 0:
		return "the run waits for run " + string(r.WaitsFor[0])
	case n == nil:
		return "the node does not exist"
	case !n.Placeable():
		return "the node takes no placements"
	case n.Session != p.Session:
		return fmt.Sprintf("the node's session is %d, not %d", n.Session, p.Session)
	case len(p.First) != len(p.Count):
		return "the ranges are malformed"
	}
	if reason := transientError(r, n, p.Kind); reason != "" {
		return reason
	}
	if reason := r.Excludes(n); reason != "" && (p.Kind == wire.Kind_KIND_PARTITION || n.Remote != "") {
		return reason
	}
	if p.Kind == wire.Kind_KIND_SPLIT && r.Lister() != n.Remote {
		return "its files are listed by nodes of another region"
	}
	if n.Remote != "" && p.Kind != wire.Kind_KIND_PARTITION && p.Kind != wire.Kind_KIND_SPLIT {
		return "regions run only partitions, and list their own inputs"
	}
	if p.Kind == wire.Kind_KIND_PARTITION || p.Kind == wire.Kind_KIND_REDUCE {
		if reason, blocked := r.PrepareBlocked(n.Number, s.TimeMs()); blocked {
			return reason
		}
	}
	if p.Kind == wire.Kind_KIND_PARTITION {
		if r.Partitions == nil || r.Stopping() {
			return "the run has no partitions to place"
		}
		if r.Reuse.Pending {
			return "the run has not been compared with earlier ones yet"
		}
		if r.WaitsForFiles() {
			return "the list of its files is not here yet"
		}
	}
	return ""
}

// markStarted records the first placement of a run and of each generation.
func (s *step) markStarted(r *state.RunTxn) {
	row := r.Change()
	if row.Status == sheaf.RunPending {
		row.Status = sheaf.RunRunning
	}
	if row.StartedMs == 0 {
		row.StartedMs = s.TimeMs()
	}
	s.startDeadline(row)
}

// startDeadline begins the timeout of a run. That of a downstream run counts from the end of its upstream runs.
func (s *step) startDeadline(row *state.Run) {
	if row.DeadlineMs == 0 && row.Job.Timeout > 0 && !row.Stage.AwaitsEnd {
		row.DeadlineMs = s.TimeMs() + max(int64(row.Job.Timeout)/1e6, 1)
	}
}

func (s *step) placeSplit(r *state.RunTxn, n *state.Node) PlacementResult {
	if !r.Job.Splits() || r.Partitions != nil || r.WaitsForRows() || r.Stage.AwaitsSplit || !r.Split.Ready(s.TimeMs()) {
		return PlacementResult{Rejected: 1, Reason: "the run needs no split now"}
	}
	row := r.Change()
	row.Status = sheaf.RunSplitting
	row.Split.Fence = s.nextAttempt(r, row.Split.Fence) - 1
	row.Split.Place(n.Number)
	return PlacementResult{Executions: state.SingleExecution(row, wire.Kind_KIND_SPLIT, row.Split.Attempt)}
}

// placeMerge starts a merge. It needs no locks: all partitions are terminal, and any change to one of them ends this
// attempt.
func (s *step) placeMerge(r *state.RunTxn, n *state.Node) PlacementResult {
	if r.Status != sheaf.RunMerging || !r.Merge.Ready(s.TimeMs()) {
		return PlacementResult{Rejected: 1, Reason: "the run needs no merge now"}
	}
	row := r.Change()
	row.Merge.Place(n.Number)
	return PlacementResult{Executions: state.SingleExecution(row, wire.Kind_KIND_MERGE, row.Merge.Attempt)}
}

func (s *step) placePartitions(r *state.RunTxn, n *state.Node, p *Placement) PlacementResult {
	t, now, spare := r.Table(), s.TimeMs(), s.spareParallelism(r)
	placed, e, reserve := PlacementResult{}, newExecutions(r), s.reserveQuota(r, n)
	for i, first := range p.First {
		end := placed.clip(t.Len(), first, p.Count[i])
		for partition := int(first); partition < end; partition++ {
			row := t.Row(partition)
			if row.State != sheaf.PartitionPending || row.StartedMs > now {
				placed.reject("partition %d is %s", partition, row.State)
				continue
			}
			if r.Nodes != nil && r.Nodes[partition] != n.Number {
				placed.reject("partition %d is for another node", partition)
				continue
			}
			if reason := r.ExcludesPartition(partition, n); reason != "" {
				placed.reject("%s", reason)
				continue
			}
			if spare == 0 {
				placed.reject("the run has reached its parallelism limit")
				continue
			}
			if r.Share != nil && s.placedTooOften(r, partition, row) {
				placed.reject("partition %d was placed too often", partition)
				continue
			}
			if !reserve() {
				placed.reject(textLimitReached)
				continue
			}
			spare--
			row.Fence = s.nextAttempt(r, row.Fence)
			row.Attempt, row.Node = row.Fence, n.Number
			row.State, row.StartedMs = sheaf.PartitionAssigned, 0
			t.Set(partition, row)
			state.AppendExecution(e, partition, row.Attempt)
		}
	}
	if len(e.First) > 0 {
		placed.Executions = e
	}
	return placed
}

func (s *step) placeBackups(r *state.RunTxn, n *state.Node, p *Placement) PlacementResult {
	t, spare := r.Table(), s.spareParallelism(r)
	placed, e, reserve := PlacementResult{}, newExecutions(r), s.reserveQuota(r, n)
	for i, first := range p.First {
		end := placed.clip(t.Len(), first, p.Count[i])
		for partition := int(first); partition < end; partition++ {
			row := t.Row(partition)
			switch {
			case row.State != sheaf.PartitionAssigned:
				placed.reject("partition %d is %s", partition, row.State)
				continue
			case row.Node == n.Number:
				placed.reject("partition %d is on that node already", partition)
				continue
			case r.Backups > 0 && s.Backup(r.ID, uint32(partition)) != nil:
				placed.reject("partition %d has a backup", partition)
				continue
			case r.Nodes != nil:
				placed.reject("partition %d is for one node only", partition)
				continue
			case r.ExcludesPartition(partition, n) != "":
				placed.reject("%s", r.ExcludesPartition(partition, n))
				continue
			case r.Share != nil && row.Fence&wire.MaxPlacements == wire.MaxPlacements:
				placed.reject("partition %d was placed too often", partition)
				continue
			case spare == 0:
				placed.reject("the run has reached its parallelism limit")
				continue
			case !reserve():
				placed.reject(textLimitReached)
				continue
			}
			spare--
			row.Fence = s.nextAttempt(r, row.Fence)
			t.Set(partition, row)
			s.PutBackup(r, &state.Backup{Run: r.ID, Partition: uint32(partition), Attempt: row.Fence, Node: n.Number})
			state.AppendExecution(e, partition, row.Fence)
		}
	}
	if len(e.First) > 0 {
		placed.Executions = e
	}
	return placed
}

func newExecutions(r *state.RunTxn) *wire.Executions {
	return &wire.Executions{Run: string(r.ID), Generation: r.Generation}
}

// clip returns the end of a range, limited to n partitions, and rejects the rest of the range.
func (p *PlacementResult) clip(n int, first, count uint32) int {
	end := int(first) + int(count)
	if end <= n {
		return end
	}
	p.reject("there is no partition %d", max(n, int(first)))
	p.Rejected += end - max(n, int(first)) - 1
	return n
}

func (p *PlacementResult) reject(format string, args ...any) {
	p.Rejected++
	if p.Reason == "" {
		p.Reason = fmt.Sprintf(format, args...)
	}
}

// nextAttempt returns the number of the attempt that follows a fence. After a restore it skips to the present epoch, because nodes and
// regions have records of attempts that the log has forgotten. Merges need not skip: what they leave is named by its digest.
func (s *step) nextAttempt(r *state.RunTxn, fence uint32) uint32 {
	epochStart := s.Epoch() * wire.EpochAttempts
	switch {
	case fence >= epochStart || PlantedFault == faultNoEpoch:
	case s.Level() < level.Images:
		if r.Spread != nil {
			fence = epochStart
		}
	case r.Spread != nil || r.Share == nil && s.WasRestored(r.Run): // the home numbers the attempts of a share
		fence = epochStart + wire.AttemptCount(fence)
	}
	return fence + 1
}
