package tracker

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/leader/straggler"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Results returns how many results got a verdict in this term: committed ones, and failed or lost ones, and preempted ones.
func (t *Tracker) Results() (committed, failed, preempted uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.committed, t.failed, t.preempted
}

// Rejection returns why a node takes no work at present, or "".
func (t *Tracker) Rejection(node sheaf.NodeID) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.nodes[node].rejection
}

// Throttles returns the hosts that a node last reported waiting for. Some waits may be over by now.
func (t *Tracker) Throttles(node sheaf.NodeID) []Throttle {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.nodes[node].throttles
}

// Preparing returns how many nodes last reported that they prepare a run, the one that began first, and when.
func (t *Tracker) Preparing(run sheaf.RunID) (count int, first sheaf.NodeID, since time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for node, report := range t.nodes {
		began, ok := report.preparing[run]
		if !ok {
			continue
		}
		if count++; count == 1 || began.Before(since) {
			first, since = node, began
		}
	}
	return count, first, since
}

// Downloads are those of the nodes on which a run waits for its inputs.
type Downloads struct {
	Nodes              []sheaf.NodeID
	Files, Done, Bytes uint64
}

// Downloads adds up what the nodes last reported of a run.
func (t *Tracker) Downloads(run sheaf.RunID) (sum Downloads) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for node, report := range t.nodes {
		for _, x := range report.fetching {
			if sheaf.RunID(x.Run) == run && x.Background == "" {
				sum = Downloads{append(sum.Nodes, node), sum.Files + x.Files, sum.Done + x.Done, sum.Bytes + x.Bytes}
			}
		}
	}
	return sum
}

// Background says which task of a run waits for a background process, or returns "".
func (t *Tracker) Background(run sheaf.RunID) (reason string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, report := range t.nodes {
		for _, x := range report.fetching {
			if sheaf.RunID(x.Run) == run && x.Background != "" {
				reason = max(reason, sheaf.MsgBackground+strings.ToValidUTF8(x.Background, ""))
			}
		}
	}
	return reason
}

// HasRunning reports whether a client has reported a running execution of a run. Short ones are reported only when they end.
func (t *Tracker) HasRunning(run sheaf.RunID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.runs[run]
	return r != nil && len(r.running) > 0
}

// Annotate adds the nodes' reports to their descriptions for the scheduler. run is "" for a job that has no run. origins lists the
// origins of the job's inputs.
func (t *Tracker) Annotate(nodes []scheduler.Node, run sheaf.RunID, origins []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, now := t.runs[run], time.Now()
	for i := range nodes {
		n := &nodes[i]
		report := t.nodes[n.ID]
		if !n.Region {
			n.RejectReason = report.rejection
		}
		for _, origin := range origins {
			n.CachedBytes += report.cachedBytes[origin]
		}
		if r == nil {
			continue
		}
		if x := r.nodes[n.ID]; x != nil {
			n.Slots, n.Succeeded, n.Failed = x.slots, x.succeeded, x.failed
			n.Width = scheduler.Width{IsMeasured: x.width != nil, Cores: int(x.width.GetCores()), Memory: sheaf.Size(x.width.GetMemory()),
				IsSettled: x.width.GetSettled(), AwaitsPeaks: x.width.GetAwaitsPeaks()}
			n.Rate = max(x.reportedRate, x.rate.perSecond(now, 2))
			if n.Region && x.slots > 0 {
				n.Load = float64(x.busy) / float64(x.slots)
			}
		}
	}
}

// Waiting returns how many partitions of a run a region has not started, and since when it has had such partitions.
func (t *Tracker) Waiting(run sheaf.RunID, region sheaf.NodeID) (count int, since time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.runs[run]; r != nil && r.nodes[region] != nil {
		return r.nodes[region].waiting, r.nodes[region].waitingSince
	}
	return 0, since
}

// Width returns the slots that a node has measured for a run with unstated resources, and whether they have settled. They are 0 if it has
// reported none.
func (t *Tracker) Width(run sheaf.RunID, node sheaf.NodeID) (slots int, isSettled bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.runs[run]; r != nil && r.nodes[node] != nil && r.nodes[node].width != nil {
		return r.nodes[node].slots, r.nodes[node].width.GetSettled()
	}
	return 0, false
}

// Progress holds the measurements of a run at one moment.
type Progress struct {
	Rate       float64 // partitions ended per second, over the last ten seconds
	RecentRate float64 // the same over the last three seconds
	Running    sheaf.Ranges
	Slowest    []Attempt // those that have been running the longest
}

// Attempt is a running attempt at a partition.
type Attempt struct {
	Partition int
	Attempt   uint32
	Node      sheaf.NodeID
	Since     time.Time
}

// Attempts returns the attempts of a run that were reported as running, with its backups, in no order.
func (t *Tracker) Attempts(run sheaf.RunID) (attempts []Attempt) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.runs[run]
	if r == nil {
		return nil
	}
	for _, executions := range []map[uint32]execution{r.running, r.backups} {
		for p, x := range executions {
			if !x.since.IsZero() {
				attempts = append(attempts, Attempt{int(p), x.attempt, x.node, x.since})
			}
		}
	}
	return attempts
}

// Progress returns the measurements of a run.
func (t *Tracker) Progress(run sheaf.RunID, now time.Time) Progress {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.runs[run]
	if r == nil {
		return Progress{}
	}
	progress := Progress{Rate: r.rate.perSecond(now, windowSeconds), RecentRate: r.rate.perSecond(now, 3)}
	partitions := make([]uint32, 0, len(r.running))
	for p, x := range r.running {
		partitions = append(partitions, p)
		attempt := Attempt{int(p), x.attempt, x.node, x.since}
		i, _ := slices.BinarySearchFunc(progress.Slowest, attempt, func(a, b Attempt) int {
			return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Partition, b.Partition))
		})
		if i < maxSlowest {
			progress.Slowest = slices.Insert(progress.Slowest, i, attempt)
			progress.Slowest = progress.Slowest[:min(len(progress.Slowest), maxSlowest)]
		}
	}
	slices.Sort(partitions)
	for _, p := range partitions {
		progress.Running = progress.Running.Add(int(p))
	}
	return progress
}

// ETA estimates the range in which a run will end, from the durations of its partitions. ok is false if there is nothing to estimate
// from.
func (t *Tracker) ETA(snap *state.Snapshot, run *state.Run) (low, high time.Duration, ok bool) {
	counts := run.Counts()
	if run.Partitions == nil || run.Stopping() || run.Paused() || counts.Pending+counts.Assigned == 0 {
		return 0, 0, false
	}
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.runs[run.ID]
	if r == nil {
		return 0, 0, false
	}
	work := straggler.Backlog{Backups: run.Job.Backups, Durations: &r.durations, Running: r.oldest(run, now)}
	work.Waiting = max(counts.Pending+counts.Assigned-len(r.running), 0)
	work.Ends, work.Window = r.rate.count(now, windowSeconds)
	for _, c := range run.NodeCounts() {
		if c.Assigned == 0 {
			continue
		}
		slots := int(c.Assigned)
		if node := snap.NodeByNumber(c.Node); node != nil {
			if x := r.nodes[node.ID]; x != nil && x.slots > 0 {
				slots = min(slots, x.slots)
			} else {
				fit, _ := match.Slots(&node.Node, run.Job.Task.Resources)
				slots = min(slots, max(fit, 1))
			}
		}
		work.Slots += slots
	}
	return straggler.ETA(work)
}

// Unstarted returns the partitions in e that a node cannot have started, because others of their run fill its slots.
func (t *Tracker) Unstarted(node sheaf.NodeID, e *wire.Executions) *wire.Executions {
	queued := &wire.Executions{Run: e.Run, Generation: e.Generation}
	snap := t.snapshot()
	run, n := snap.Run(sheaf.RunID(e.Run)), snap.Node(node)
	if run == nil || n == nil || e.Kind != wire.Kind_KIND_PARTITION {
		return queued
	}
	running, slots := t.runningOn(run.ID, node)
	maps.DeleteFunc(running, func(p, attempt uint32) bool { return !snap.Valid(run, e.Kind, int(p), attempt, n.Number) })
	if width, isSettled := t.Width(run.ID, node); width > 0 && !isSettled { // it may have grown since the last report
		slots, _ = match.Slots(&n.Node, run.Job.Task.Resources)
	}
	if slots == 0 || len(running) < slots {
		return queued
	}
	for i, first := range e.First {
		for p := first; p < first+e.Count[i]; p++ {
			if running[p] != e.Attempt[i] {
				state.AppendExecution(queued, int(p), e.Attempt[i])
			}
		}
	}
	return queued
}

// runningOn returns the attempts that a node has reported as running, by partition, and its slots for the run; 0 if unknown.
func (t *Tracker) runningOn(run sheaf.RunID, node sheaf.NodeID) (attempts map[uint32]uint32, slots int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.runs[run]
	if r == nil || r.nodes[node] == nil {
		return nil, 0
	}
	attempts = map[uint32]uint32{}
	for _, executions := range []map[uint32]execution{r.running, r.backups} {
		for p, x := range executions {
			if x.node == node && !x.since.IsZero() {
				attempts[p] = x.attempt
			}
		}
	}
	return attempts, r.nodes[node].slots
}
