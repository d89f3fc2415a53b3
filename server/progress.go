package server

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/server/leader"
	"github.com/sheaf-run/agent/server/leader/placement"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Progress returns the measurements of a run; the zero value on followers.
func (s *Server) Progress(id sheaf.RunID) Progress {
	t := s.term.Load()
	snap := s.store.Snapshot()
	r := snap.Run(id)
	if t == nil || r == nil || r.Status.Terminal() {
		return Progress{}
	}
	return s.progress.get(id, newRunVersion(t, r), func() Progress { return computeProgress(t, snap, r) })
}

func computeProgress(t *leader.Term, snap *state.Snapshot, r *state.Run) Progress {
	m := t.Tracker.Progress(r.ID, time.Now())
	p := Progress{Rate: m.Rate, Running: m.Running}
	var nodes scheduler.Explanation
	nodes, p.Waiting = t.Evaluator.Explain(snap, r)
	isOnlyQueued := placement.IsOnlyQueued(r, p.Waiting)
	// A run that has only just been placed does not wait yet.
	if running := m.Running.Len(); r.Counts().Assigned > running && running+len(p.Waiting) > 0 {
		p.Waiting = append(p.Waiting, describeAvoided(snap, nodes)...)
	}
	if (m.Running.Len() > 0 || m.Rate > 0) && placement.IsOnlyFull(p.Waiting) { // that is how a healthy run looks
		p.Waiting = nil
	}
	if m.Running.Len() == 0 && m.Rate == 0 && len(p.Waiting) > 0 && !isOnlyQueued {
		p.Stuck = p.Waiting[0]
	}
	p.Waiting = append(p.Waiting, copyWaits(t, r)...)
	if reason := t.Tracker.Background(r.ID); reason != "" {
		p.Waiting = slices.Insert(p.Waiting, 0, reason)
	}
	for _, x := range m.Slowest {
		if r.Partitions == nil || x.Partition >= r.Partitions.Len() {
			continue
		}
		q := snap.Partition(r, x.Partition)
		since := x.Since.UTC()
		q.State, q.Attempt, q.Node, q.Started, q.Ended = sheaf.PartitionRunning, x.Attempt, x.Node, &since, nil
		p.Slowest = append(p.Slowest, q)
	}
	p.Backups = r.Backups
	p.Regions = describeRegions(t, snap, r, m.Running)
	if low, high, ok := t.Tracker.ETA(snap, r); ok {
		p.ETA, p.ETALow, p.ETAHigh = true, roundETA(low), roundETA(high)
	}
	return p
}

// maxAvoidedListed is how many avoided nodes the progress of a run names.
const maxAvoidedListed = 3

// describeAvoided says why nodes get less of a run's work, which may be queued on others while they are idle.
func describeAvoided(snap *state.Snapshot, e scheduler.Explanation) (lines []string) {
	for _, reason := range e.Preferred {
		for _, id := range reason.Nodes {
			if n := snap.Node(id); reason.Code == scheduler.Failing && n != nil && n.Remote == "" && len(lines) < maxAvoidedListed {
				lines = append(lines, "node "+n.Name+": "+reason.Text)
			}
		}
	}
	return lines
}

// maxETA replaces larger ETAs, which are of no use.
const maxETA = 365 * 24 * time.Hour

func roundETA(d time.Duration) time.Duration { return min(d, maxETA).Round(time.Second) }

// Explain returns the reasons for the state of a run, or of one of its partitions (partition >= 0).
func (s *Server) Explain(id sheaf.RunID, partition int) (Explanation, error) {
	snap := s.store.Snapshot()
	r := snap.Run(id)
	if r == nil {
		return Explanation{}, sheaf.NotFound.Errorf("there is no run %s", id)
	}
	e := Explanation{Run: id, Status: r.Status, Error: r.Error}
	if partition >= 0 {
		if r.Partitions == nil || partition >= r.Partitions.Len() && !r.IsReduce(partition) {
			return Explanation{}, sheaf.NotFound.Errorf("run %s has no partition %d", id, partition)
		}
		p := snap.Partition(r, partition)
		e.Partition = &p
		e.Summary = append(e.Summary, summarizePartition(snap, r, p)...)
		if lost := s.OutputLoss(snap, r, partition); lost != nil {
			e.Summary = append(e.Summary, lost.Msg+"; "+lost.Hint)
		}
		if t := s.term.Load(); t != nil {
			if reason := t.Tracker.BackupReason(id, partition); reason != "" {
				e.Summary = append(e.Summary, "it got a backup because "+reason)
			}
		}
		if p.State.Terminal() && p.State != sheaf.PartitionCancelled {
			return e, nil // the run's progress no longer affects the partition
		}
	}
	if r.Error != "" {
		e.Summary = append(e.Summary, r.Error)
	}
	if c := snap.Conflict(r); c != nil && !r.Status.Terminal() {
		e.Summary = append(e.Summary, "the run will fail when its outputs are merged: "+c.Message)
	}
	if t := s.term.Load(); t != nil {
		var waits []string
		e.Placement, waits = t.Evaluator.Explain(snap, r)
		if reason := t.Tracker.Background(id); reason != "" && !r.Status.Terminal() {
			e.Summary = append(e.Summary, "waiting "+reason)
		}
		e.Summary = slices.Concat(e.Summary, waits, copyWaits(t, r))
		if started, won := t.Tracker.Backups(id); partition < 0 && started > 0 {
			e.Summary = append(e.Summary, fmt.Sprintf("%d backups were started for slow partitions, and %d of them finished first",
				started, won))
		}
	}
	if len(e.Summary) == 0 {
		e.Summary = append(e.Summary, summarizeRun(snap, r))
	}
	if t := s.term.Load(); t != nil && partition < 0 {
		relayed, _ := t.Tracker.MergeReport(r)
		e.Summary = slices.Concat(e.Summary, relayed, describeUnreachable(t, snap, r))
	}
	if n := len(r.Manifest.Largest); n > 0 && partition < 0 && !r.Status.Terminal() {
		e.Summary = append(e.Summary, fmt.Sprintf("partitions that are much larger than the others are placed first: there are %d", n))
	}
	return e, nil
}

func summarizeRun(snap *state.Snapshot, r *state.Run) string {
	c := r.Counts()
	where := func(number uint32) string {
		if n := snap.NodeByNumber(number); n != nil {
			return " on " + sheaf.OnNode(n.ID)
		}
		return ""
	}
	switch {
	case r.Status.Terminal():
		return fmt.Sprintf("the run has ended: %s", r.Status)
	case r.Split.Active:
		return "its inputs are being listed and split" + where(r.Split.Node)
	case r.IsCopying():
		return "its outputs have their second copies, and it is about to end"
	case r.Reduce.Active:
		return "its reduce " + strconv.Quote(r.Job.Reduce.Name) + " is running over the outputs of all partitions" + where(r.Reduce.Node)
	case r.Result.Publishing:
		return "its result is sealed, and is being published below " + r.Job.Publish.To + where(r.Merge.Node)
	case r.Merge.Active && r.Publishes():
		return "its outputs are being merged, and written below " + r.Job.Publish.To + where(r.Merge.Node)
	case r.Merge.Active:
		return "its outputs are being merged" + where(r.Merge.Node)
	}
	return fmt.Sprintf("the run is active: %d partitions are waiting, %d are on nodes, %d have ended",
		c.Pending, c.Assigned, c.Succeeded+c.Failed+c.Cancelled+c.Reused)
}

// summarizePartition explains the state of a partition, and why it was retried.
func summarizePartition(snap *state.Snapshot, r *state.Run, p sheaf.Partition) []string {
	var lines []string
	switch p.State {
	case sheaf.PartitionPending:
		if p.Reason != "" {
			lines = append(lines, "it "+p.Reason)
		} else if p.Attempt == 0 {
			lines = append(lines, "it has not been placed yet")
		}
	case sheaf.PartitionAssigned:
		lines = append(lines, fmt.Sprintf("attempt %d is on %s", p.Attempt, sheaf.OnNode(p.Node)))
		if b := snap.Backup(r.ID, p.Index); b != nil {
			if n := snap.NodeByNumber(b.Node); n != nil {
				lines = append(lines, fmt.Sprintf("attempt %d is a backup on %s: the first to end counts", b.Attempt, sheaf.OnNode(n.ID)))
			}
		}
	case sheaf.PartitionSucceeded:
		if sheaf.IsRegionNode(p.Node) {
			lines = append(lines, fmt.Sprintf("attempt %d on %s was committed", p.Attempt, sheaf.OnNode(p.Node)))
		} else if p.Copy != "" {
			lines = append(lines, fmt.Sprintf("attempt %d was committed, and is stored on nodes %s and %s", p.Attempt, p.Node, p.Copy))
		} else if p.Node != "" { // another node may have run it
			lines = append(lines, fmt.Sprintf("attempt %d was committed, and is stored on %s", p.Attempt, sheaf.OnNode(p.Node)))
		}
	case sheaf.PartitionFailed:
		if p.Reason == sheaf.FailExit.String() && p.ExitCode != nil {
			lines = append(lines, fmt.Sprintf("attempt %d exited with code %d, and is not retried", p.Attempt, *p.ExitCode))
		} else {
			lines = append(lines, fmt.Sprintf("it failed permanently (%s)", p.Reason))
		}
	case sheaf.PartitionCancelled:
		lines = append(lines, "it was cancelled with the run")
	}
	if _, large := slices.BinarySearch(r.Manifest.Largest, uint32(p.Index)); large {
		lines = append(lines, "it is much larger than the others, so it is placed first")
	}
	if c := snap.Conflict(r); c != nil && slices.Contains(c.Partitions[:], p.Index) {
		lines = append(lines, c.Message)
	}
	if p.Failures > 0 && p.State != sheaf.PartitionFailed {
		lines = append(lines, fmt.Sprintf("%d of %d attempts have failed", p.Failures, r.Job.Retry.Attempts))
	}
	if p.Losses == 1 {
		lines = append(lines, "1 execution was lost with its node or driver")
	} else if p.Losses > 1 {
		lines = append(lines, fmt.Sprintf("%d executions were lost with their node or driver", p.Losses))
	}
	return lines
}
