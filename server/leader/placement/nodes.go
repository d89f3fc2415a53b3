package placement

import (
	"maps"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// describeNodes describes the nodes for an evaluation of r, a run of job. r is nil for a job that has no run.
func (e *Evaluator) describeNodes(snap *state.Snapshot, job *sheaf.Job, r *state.Run, nowMs int64) []scheduler.Node {
	var nodes []scheduler.Node
	index := map[uint32]int{} // into nodes, by node number
	required, _ := level.ForJob(job)
	for n := range snap.Nodes() {
		index[n.Number] = len(nodes)
		probe := e.Prober.Status(&n.Node)
		nodes = append(nodes, scheduler.Node{
			Node: &n.Node, Joined: n.Joined, Suspected: e.Suspected(n.ID), Outdated: level.ForNode(n.Attributes) < required,
			LogLevel: snap.Level(), TimeLeft: timeLeft(n), Unreached: !probe.IsReachable, ProbeError: probe.Problem,
			Exclusion: e.exclusion(n, r),
		})
	}
	if len(nodes) > 1 || r != nil && (r.Spread != nil || r.Share != nil) {
		e.loads.fill(snap, e.Tracker, nodes, index)
	}
	countDevices(snap, job, r, nodes, index)
	var run sheaf.RunID
	if r != nil {
		run = r.ID
		for _, n := range e.Regions.Nodes(snap, r) {
			index[snap.Node(n.ID).Number] = len(nodes)
			nodes = append(nodes, n)
		}
		for _, c := range r.NodeCounts() {
			if i, ok := index[c.Node]; ok {
				nodes[i].Committed = int(c.Committed)
			}
		}
	}
	e.Tracker.Annotate(nodes, run, inputOrigins(job))
	avoided := e.Health.Avoided()
	for number, i := range index {
		n := &nodes[i]
		if x, ok := avoided[n.ID]; ok {
			n.FailureRate, n.AvoidReason, n.Cooldown = x.FailureRate, x.Reason, max(time.Until(x.Until), 0)
		}
		if r == nil {
			continue
		}
		n.Assigned = snap.AssignedOn(r, number)
		if reason, blocked := r.PrepareBlocked(number, nowMs); blocked {
			n.PrepareError = reason
		}
	}
	return nodes
}

// exclusion returns why a node gets no work of a run, or "". r is nil for a job that has no run.
func (e *Evaluator) exclusion(n *state.Node, r *state.Run) string {
	switch {
	case n.Retired:
		return "was started before its pool was changed"
	case r == nil:
	case n.IsPod() && n.Attributes[sheaf.DigestAttribute] == sheaf.NoImageDigest && e.solo.owner(n.ID) == "":
	case n.IsPod() && !r.IsPinned():
		return "is a pod, and the digest of the run's image is not known yet"
	case n.IsPod() && n.Attributes[sheaf.DigestAttribute] != r.CurrentDigest():
		return "is a pod of another image"
	case e.solo.owner(n.ID) != "":
		return soloExclusion
	}
	return ""
}

// timeLeft returns the time until a transient client leaves; 0 if that is unknown.
func timeLeft(n *state.Node) time.Duration {
	if n.Transient == nil || n.Transient.Until == nil {
		return 0
	}
	return time.Until(*n.Transient.Until)
}

// CannotServe reports whether a node may be dead, or has failed all probes, so that it should store nothing for others.
func (e *Evaluator) CannotServe(id sheaf.NodeID) bool {
	n := e.Snapshot().Node(id)
	return n == nil || e.Suspected(id) || e.Prober.Status(&n.Node).Problem != ""
}

// Holders returns the nodes to which transient clients may push results, by ID.
func (e *Evaluator) Holders(snap *state.Snapshot) (holders []*state.Node) {
	for n := range snap.Nodes() {
		if n.CanHold() && n.Placeable() && !e.CannotServe(n.ID) && e.Tracker.Rejection(n.ID) == "" {
			holders = append(holders, n)
		}
	}
	return holders
}

// inputOrigins lists the origins of a job's inputs, without duplicates.
func inputOrigins(job *sheaf.Job) (origins []string) {
	for _, in := range job.Inputs {
		if o := sheaf.Origin(in.Source); o != "" && !slices.Contains(origins, o) {
			origins = append(origins, o)
		}
	}
	return origins
}

// countDevices counts, for a job that needs devices, the devices that other runs use on each node. r is the job's run, if it has one.
func countDevices(snap *state.Snapshot, job *sheaf.Job, r *state.Run, nodes []scheduler.Node, index map[uint32]int) {
	if len(job.Task.Resources.Devices) == 0 {
		return
	}
	add := func(number uint32, task *sheaf.Task, executions int) {
		i, ok := index[number]
		if !ok || executions <= 0 {
			return
		}
		n := &nodes[i]
		if n.DevicesInUse == nil {
			n.DevicesInUse = map[string]int{}
		}
		executions = min(executions, slotCount(n.Node, task.Resources)) // the others are queued
		for _, d := range task.Resources.Devices {
			n.DevicesInUse[d.Kind()] += executions * d.Count
		}
	}
	for other := range snap.LiveRuns() {
		if r != nil && other.ID == r.ID || other.Stopping() {
			continue
		}
		if len(other.Job.Task.Resources.Devices) > 0 {
			for _, c := range other.NodeCounts() {
				add(c.Node, &other.Job.Task, int(c.Assigned))
			}
		}
		if other.Reduce.Active && other.Job.Reduce != nil {
			add(other.Reduce.Node, &other.Job.Reduce.Task, 1)
		}
	}
}

// slotCount returns how many executions a node runs concurrently. It is at least 1, since the node was assigned one even if it can run
// none.
func slotCount(n *sheaf.Node, need sheaf.Resources) int {
	fit, _ := match.Slots(n, need)
	return max(1, fit)
}

// FeasibleSlots describes the nodes for a run, and returns the slots of those that can run its partitions.
func (e *Evaluator) FeasibleSlots(snap *state.Snapshot, r *state.Run) ([]scheduler.Node, map[sheaf.NodeID]int) {
	job := r.LocalJob()
	nodes := e.describeNodes(snap, job, r, e.Clock.NowMs())
	return nodes, scheduler.BackupCandidates(scheduler.Request{Job: job, Pin: pinnedNode(snap, r), Nodes: nodes})
}

// Capacity describes to its home how much of a share the nodes can run, and how much of it waits.
func (e *Evaluator) Capacity(snap *state.Snapshot, r *state.Run) *wire.RunRate {
	report := &wire.RunRate{Run: string(r.ID), Rate: e.Tracker.Progress(r.ID, time.Now()).RecentRate}
	nodes, feasible := e.FeasibleSlots(snap, r)
	for i := range nodes {
		if slots, ok := feasible[nodes[i].ID]; ok {
			report.Slots += uint32(slots)
			report.Busy += uint32(slots - nodes[i].FreeSlots(slots))
		}
	}
	report.Waiting = uint32(r.Counts().Pending)
	for _, n := range e.queues(snap, r) {
		report.Waiting += uint32(n)
	}
	return report
}

// queues returns how many executions of a run each node has not started, as far as that is known.
func (e *Evaluator) queues(snap *state.Snapshot, r *state.Run) map[sheaf.NodeID]int {
	queued := map[sheaf.NodeID]int{}
	for _, c := range r.NodeCounts() {
		if n := snap.NodeByNumber(c.Node); n != nil && !r.Stopping() {
			queued[n.ID] = int(c.Assigned)
		}
	}
	for _, a := range e.Tracker.Attempts(r.ID) {
		queued[a.Node]--
	}
	maps.DeleteFunc(queued, func(_ sheaf.NodeID, n int) bool { return n <= 0 })
	return queued
}

// RegionSlots returns how many partitions of a job each region runs concurrently: this one under "", and others by name, as far as they
// have reported it. r is nil for a job that has no run.
func (e *Evaluator) RegionSlots(snap *state.Snapshot, job *sheaf.Job, r *state.Run) map[string]int {
	nodes := e.describeNodes(snap, job, r, e.Clock.NowMs())
	slots := map[string]int{}
	for id, n := range scheduler.BackupCandidates(scheduler.Request{Job: job, Nodes: nodes}) {
		if !sheaf.IsRegionNode(id) {
			slots[""] += n
		}
	}
	for _, n := range nodes {
		if region, ok := sheaf.RegionOfNode(n.ID); ok && n.Slots > 0 {
			slots[region] = n.Slots
		}
	}
	return slots
}
