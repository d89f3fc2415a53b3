package state

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// Stopping reports whether pending and assigned partitions read as cancelled.
func (r *Run) Stopping() bool { return r.Stop != StopNone }

// Paused reports whether a user has paused the run: nothing more of it is placed.
func (r *Run) Paused() bool { return r.Adjustments.Paused }

// Priority returns the run's current priority.
func (r *Run) Priority() int {
	if r.Adjustments.Priority != 0 {
		return r.Adjustments.Priority
	}
	return r.Job.Priority
}

// Publishes reports whether the run's result must be published once it is sealed. The outputs of a failed run are
// merged too, but not published, since nobody should mistake them for the whole result.
func (r *Run) Publishes() bool {
	return r.Job.Publish != nil && !r.Result.Published && r.WouldSucceed()
}

// Unpublished returns the URL below which merges or nodes of the run may have left files that do not belong to its published
// result. It is empty if there can be none.
func (r *Run) Unpublished() string {
	if r.Job.Publish == nil || r.Merge.Fence == 0 || r.Merge.Fence == 1 && r.Result.Published && !r.Job.Publish.Direct {
		return ""
	}
	return r.Job.Publish.To
}

// MaxInFlight returns how many executions of the run may be in flight if `eligible` nodes can take it; 0 means no limit.
func (r *Run) MaxInFlight(eligible int) int {
	p := r.Job.Parallelism
	switch {
	case r.Adjustments.Parallelism != nil:
		return *r.Adjustments.Parallelism
	case p == nil:
		return 0
	case p.Constant > 0:
		return p.Constant
	}
	return int(max(1, min(p.Coefficient*float64(eligible), sheaf.MaxPartitions)))
}

// LimitDependsOnNodes reports whether MaxInFlight depends on the number of nodes that can take the run.
func (r *Run) LimitDependsOnNodes() bool {
	return r.Adjustments.Parallelism == nil && r.Job.Parallelism != nil && r.Job.Parallelism.Constant == 0
}

// PartitionFor returns the partition of an ops run that is bound to a node, or -1.
func (r *Run) PartitionFor(node uint32) int { return slices.Index(r.Nodes, node) }

// InFlight returns the number of valid executions of the run's partitions, including backups.
func (r *Run) InFlight() int { return r.Counts().Assigned + r.Backups }

// Counts returns the number of partitions in each state; they add up to Total. Running is always 0, since clients
// report it and the log does not hold it.
func (r *Run) Counts() sheaf.PartitionCounts {
	if r.Partitions == nil {
		return sheaf.PartitionCounts{}
	}
	return r.counts(r.Partitions.Len(), r.Partitions.Counts())
}

// Counts is like [Run.Counts], within the transaction.
func (r *RunTxn) Counts() sheaf.PartitionCounts {
	if r.edit == nil {
		return r.Run.Counts()
	}
	return r.counts(r.edit.Len(), r.edit.Counts())
}

func (r *Run) counts(n int, c table.Counts) sheaf.PartitionCounts {
	p := sheaf.PartitionCounts{
		Total:     n,
		Pending:   c[sheaf.PartitionPending] + c[table.Waiting],
		Waiting:   c[table.Waiting],
		Assigned:  c[sheaf.PartitionAssigned],
		Running:   c[sheaf.PartitionRunning],
		Succeeded: c[sheaf.PartitionSucceeded],
		Failed:    c[sheaf.PartitionFailed],
		Cancelled: c[sheaf.PartitionCancelled],
		Reused:    c[sheaf.PartitionReused],
	}
	if r.Stopping() {
		p.Cancelled += p.Pending + p.Assigned
		p.Pending, p.Assigned, p.Waiting = 0, 0, 0
	} else if r.IsDownstream() {
		p.Skipped = p.Cancelled
	}
	return p
}

// Row returns the current row of partition i. It reads as cancelled if the run was stopped before it ended.
func (r *Run) Row(i int) table.Row {
	row := r.Partitions.Row(i)
	if row.State == table.Waiting {
		row.State = sheaf.PartitionPending
	}
	if r.Stopping() && !row.State.Terminal() {
		if row.State == sheaf.PartitionPending {
			row.StartedMs = 0
		}
		row.State = sheaf.PartitionCancelled
	}
	return row
}

// Ranges returns the partitions in a state.
func (r *Run) Ranges(state sheaf.PartitionState) sheaf.Ranges { return r.RangesFrom(state, 0, 0) }

// RangesFrom is like Ranges, but starts at partition `from` and returns at most limit ranges; 0 means no limit.
func (r *Run) RangesFrom(state sheaf.PartitionState, from, limit int) sheaf.Ranges {
	if r.Partitions == nil {
		return nil
	}
	set := table.Set(state)
	if state == sheaf.PartitionPending {
		set |= table.Set(table.Waiting)
	}
	if r.Stopping() {
		switch state {
		case sheaf.PartitionPending, sheaf.PartitionAssigned:
			return nil
		case sheaf.PartitionCancelled:
			set = table.Set(state, sheaf.PartitionPending, sheaf.PartitionAssigned, table.Waiting)
		}
	}
	return r.Partitions.Ranges(set, from, limit)
}

// Committed returns the partitions that have an output, either their own or a reused one. It starts at partition `from` and returns at most
// limit ranges; 0 means no limit.
func (r *Run) Committed(from, limit int) sheaf.Ranges {
	if r.Partitions == nil {
		return nil
	}
	return r.Partitions.Ranges(table.Set(sheaf.PartitionSucceeded, sheaf.PartitionReused), from, limit)
}

// NodeCounts returns how many of the run's partitions each node holds, by node number, without backups, split and
// merge. If the run is masked, assigned partitions are no longer valid. The caller must not change the slice.
func (r *Run) NodeCounts() []table.NodeCount {
	if r.Partitions == nil {
		return nil
	}
	return r.Partitions.NodeCounts()
}

// OutputsOn returns the number of committed outputs and merged results on a node, except outputs known to be
// lost.
func (r *Run) OutputsOn(node uint32) int {
	n := 0
	if r.Partitions != nil {
		n = int(r.Partitions.OnNode(node).Committed)
		for _, l := range r.Lost {
			for i := l.First; i <= l.Last && n > 0; i++ {
				if row := r.Partitions.Row(i); row.State == sheaf.PartitionSucceeded && row.Node == node {
					n--
				}
			}
		}
	}
	if r.Result.Sealed && r.Result.Node == node {
		n++
	}
	if r.Reduce.Done && r.Reduce.Node == node && !r.Reduce.Lost {
		n++
	}
	return n
}

// CountUnreachable returns the number of committed outputs that are on nodes that are down, or are known to be lost.
func (s *Snapshot) CountUnreachable(r *Run) int {
	lost := 0
	for _, l := range r.Lost {
		for i := l.First; i <= l.Last; i++ {
			if n := s.NodeByNumber(r.Partitions.Row(i).Node); n != nil && n.Status != sheaf.NodeDown { // the others count below
				lost++
			}
		}
	}
	for _, c := range r.NodeCounts() {
		if c.Committed == 0 {
			continue
		}
		if n := s.NodeByNumber(c.Node); n == nil || n.Status == sheaf.NodeDown {
			lost += int(c.Committed)
		}
	}
	for range s.UnreachableReused(r) {
		lost++
	}
	if s.reduceUnreachable(r) {
		lost++
	}
	return lost
}

// reduceUnreachable reports whether the output of the reduce is on a node that is down, or is known to be lost.
func (s *Snapshot) reduceUnreachable(r *Run) bool {
	if !r.Reduce.Done {
		return false
	}
	n := s.NodeByNumber(r.Reduce.Node)
	return r.Reduce.Lost || n == nil || n.Status == sheaf.NodeDown
}

// CurrentTask returns the task that nodes prepare for the run at present.
func (r *Run) CurrentTask() *sheaf.Task {
	if r.Status == sheaf.RunReducing {
		return &r.Job.Reduce.Task
	}
	return &r.Job.Task
}

// IsPinned reports whether the digest of the current task's image or module is known.
func (r *Run) IsPinned() bool { return r.CurrentDigest() != "" }

// CurrentDigest returns the digest of the current task's image or module, or "".
func (r *Run) CurrentDigest() string {
	if r.Status == sheaf.RunReducing {
		return r.Reduce.Image
	}
	return r.Image
}

// Warnings returns the warnings of a run: those of its split, and those about its images, its setup and its working directory.
func (r *Run) Warnings() []string {
	all := slices.Concat(r.Manifest.Warnings, []string{r.ImageWarning, r.ReduceImageWarning})
	needsNode := r.Job.Task.Setup != nil || r.Job.Task.Config[sheaf.WorkDirArgument] != nil
	if needsNode && len(r.Prepare) > 0 && r.Counts().Succeeded > 0 { // otherwise it may become the run's error
		lines := strings.Split(r.Prepare[0].Error, "\n") // a warning is one line, and an installer prints the cause last
		all = append(all, strings.Join(slices.Delete(lines, 1, max(1, len(lines)-1)), ": "))
	}
	return slices.DeleteFunc(all, func(w string) bool { return w == "" })
}

// Stub returns the run as lists show it.
func (r *Run) Stub() sheaf.RunStub {
	stub := sheaf.RunStub{
		ID: r.ID, Name: r.Job.Name, Namespace: r.Job.Namespace, Priority: r.Priority(), Held: r.Paused(),
		Status: r.Status, Generation: int(r.Generation), Partitions: r.Counts(), Error: r.Error,
		Submitted: msTime(r.SubmittedMs), Started: optionalTime(r.StartedMs), Ended: optionalTime(r.EndedMs),
		Submitter: r.Submitter, Totals: r.wholeTotals(), Params: r.Job.Params(), Expired: r.IsExpired(),
	}
	if r.Share != nil { // the partitions of other regions are cancelled here
		stub.Home = r.Share.Home
		stub.Partitions.Total, stub.Partitions.Cancelled = stub.Partitions.Total-stub.Partitions.Cancelled, 0
	}
	return stub
}

// Reduce returns a run's reduce as the API shows it, or nil if the job has none or it has not begun.
func (s *Snapshot) Reduce(r *Run) *sheaf.Partition {
	e := &r.Reduce
	if r.Job.Reduce == nil || r.Partitions == nil || e.Fence == 0 && r.Status != sheaf.RunReducing {
		return nil
	}
	p := &sheaf.Partition{Index: r.Partitions.Len(), Attempt: e.Fence, Failures: int(e.Failures), Losses: int(e.Losses)}
	switch {
	case e.Done:
		p.State, p.Attempt, p.Output = sheaf.PartitionSucceeded, e.Attempt, e.Output.String()
	case e.Active:
		p.State = sheaf.PartitionAssigned
	case e.Error != "":
		p.State = sheaf.PartitionFailed
	case r.Status.Terminal():
		p.State = sheaf.PartitionCancelled
	}
	p.Node, p.Copy = s.NodeID(e.Node), s.NodeID(e.Copy)
	if e.Failure != sheaf.FailNone {
		p.Reason = e.Failure.String()
	}
	if e.Started > 0 && !e.Active {
		code := int(e.ExitCode)
		p.ExitCode = &code
		p.Started, p.Ended = optionalTime(e.Started), optionalTime(e.Started+int64(e.DurationMs))
		p.CPUMs, p.PeakMem = int64(e.CPUMs), int64(e.PeakKiB)<<10
	}
	return p
}

// Partition returns partition i as the API shows it, or the reduce if i is its number.
func (s *Snapshot) Partition(r *Run, i int) sheaf.Partition {
	if r.IsReduce(i) {
		if p := s.Reduce(r); p != nil {
			return *p
		}
		return sheaf.Partition{Index: i}
	}
	row := r.Row(i)
	var from *sheaf.MadeBy
	if row.State == sheaf.PartitionReused {
		if m, _ := s.Origin(r, i); m.Run != nil {
			row = m.Row
			row.State = sheaf.PartitionReused
			from = &sheaf.MadeBy{Run: m.Run.ID, Partition: m.Partition}
		}
	}
	p := sheaf.Partition{
		Index: i, State: row.State, Attempt: row.Fence, MadeBy: from,
		Failures: int(row.Failures), Losses: int(row.Losses),
		CPUMs: int64(row.CPUMs), PeakMem: int64(row.PeakKiB) << 10,
	}
	if row.State == sheaf.PartitionSucceeded || from != nil {
		p.Attempt = row.Attempt
	}
	p.Node, p.Copy = s.NodeID(row.Node), s.NodeID(row.Copy)
	if row.ExitCode >= 0 {
		code := int(row.ExitCode)
		p.ExitCode = &code
	}
	if row.Failure != sheaf.FailNone {
		p.Reason = row.Failure.String()
	}
	if row.Output != (table.Digest{}) {
		p.Output = row.Output.String()
	}
	switch {
	case row.State == sheaf.PartitionPending && r.Partitions.State(i) == table.Waiting:
		p.Reason = "waits for the upstream partitions that it reads"
	case row.State == sheaf.PartitionCancelled && r.IsDownstream() && !r.Stopping():
		p.Reason, p.Skipped = "skipped: an upstream partition that it reads has not succeeded", true
		if p.SkippedFor = s.skippedFor(r, i); p.SkippedFor != nil {
			p.Reason = fmt.Sprintf("skipped: partition %d of job %q has not succeeded", p.SkippedFor.Partition, p.SkippedFor.Job)
		}
	case row.State == sheaf.PartitionPending && row.StartedMs > 0:
		p.Reason = "waits until " + msTime(row.StartedMs).UTC().Format(time.RFC3339) + " to be tried again"
	case row.State != sheaf.PartitionPending && row.StartedMs > 0:
		p.Started = optionalTime(row.StartedMs)
		if row.State.Terminal() {
			p.Ended = optionalTime(row.StartedMs + int64(row.DurationMs))
		}
	}
	return p
}

// NodeID returns the ID of the node with a number: "" for 0, and for a node that was purged.
func (s *Snapshot) NodeID(number uint32) sheaf.NodeID {
	if number == 0 {
		return ""
	}
	if n := s.NodeByNumber(number); n != nil {
		return n.ID
	}
	return ""
}

func msTime(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

func optionalTime(ms int64) *time.Time {
	if ms == 0 {
		return nil
	}
	t := msTime(ms)
	return &t
}
