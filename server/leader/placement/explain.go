package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/server/multiregion"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// startupMs is how long a run must have been active before Explain points out that none of its executions is seen running.
	startupMs = 2000
	// maxListed is how many runs, partitions or hosts an explanation lists.
	maxListed = 5
)

// Explain describes how the nodes suit a run now, and lists the reasons why it waits, if it does.
func (e *Evaluator) Explain(snap *state.Snapshot, r *state.Run) (explanation scheduler.Explanation, waits []string) {
	if r.Status.Terminal() {
		return explanation, nil
	}
	addf := func(format string, args ...any) { waits = append(waits, fmt.Sprintf(format, args...)) }
	if r.Paused() {
		addf("it is held: `agent job release %s` resumes it", r.ID)
		if r.Adjustments.Locked {
			waits[0] += ", with a management token only"
		}
	}
	if len(r.WaitsFor) > 0 {
		addf("it comes after runs that have not succeeded yet: %s", describeRuns(snap, r.WaitsFor))
	}
	if c := r.Counts(); r.Stage.AwaitsEnd && len(r.WaitsFor) == 0 && c.Assigned == 0 && c.Pending == c.Waiting && !r.Split.Active {
		addf("it waits for the runs upstream: %s", describeRuns(snap, slices.Compact(slices.Sorted(slices.Values(r.Stage.Upstream)))))
	}
	firstPassing := len(waits) // from here on, the reasons pass by themselves
	nowMs := e.Clock.NowMs()
	need := r.Need(nowMs)
	if cause := e.Broker.LastError(r.ID); cause != "" {
		addf("placing it failed, and is tried again: %s", cause)
	}
	if need.NextMs > nowMs {
		addf("a failed execution waits %v before it is tried again", e.Clock.Until(need.NextMs).Round(time.Second))
	}
	if r.Status == sheaf.RunMerging && !r.IsCopying() || r.Status == sheaf.RunReducing && !r.Reduce.Active {
		if n := e.Regions.UnavailableOutputs(snap, r); n > 0 && !r.Result.Publishing {
			addf("%d outputs are on nodes that are down: the run waits for these nodes, and recomputes the outputs after %v",
				n, e.OutputsGrace)
		}
	}
	if r.Merge.Active || r.Reduce.Active {
		if _, unreachable := e.Tracker.MergeReport(r); unreachable != "" {
			waits = append(waits, unreachable)
		}
	}
	if limit := parallelism(snap, r); limit > 0 && need.Ready > 0 && r.InFlight() >= limit {
		addf("%d of its executions are under way, and its parallelism allows %d", r.InFlight(), limit)
	} else if need.Ready > 0 && headroom(snap, r, nowMs) == 0 {
		addf("other stages use all %d executions that -j allows", limit)
	}
	if need.Ready > 0 || need.Reduce {
		if reason := e.Limiter.waitReason(snap, r); reason != "" {
			waits = append(waits, reason)
		}
	}
	waits = slices.Concat(waits, e.throttleWaits(snap, r), e.pushWaits(snap, r), e.Lister.WaitReasons(snap, r),
		e.Regions.WaitReasons(snap, r))
	fetching := e.fetchingReason(snap, r)
	if req, _, ok := e.request(snap, r, need, nowMs, sheaf.MaxPartitions, nil); ok {
		plan := multiregion.Schedule(snap, r, req)
		explanation = plan.Explanation
		var poolWaits []string
		var poolSupplies bool
		if !explanation.Placeable() || len(plan.Placements) == 0 {
			poolWaits, poolSupplies = e.poolWaits(snap, r)
		}
		switch {
		case req.Bound != nil:
			waits = append(waits, boundNodeWaits(snap, r)...)
		case explanation.Nodes == 0:
			if len(multiregion.Unregistered(snap, r)) == 0 { // else the regions' wait reasons explain it
				addf("there is no node yet")
			}
		case !explanation.Placeable() && poolSupplies: // the present nodes are not meant for it
		case !explanation.Placeable():
			waits = slices.Insert(waits, firstPassing, "no node can take it: "+explanation.Text())
		case req.Kind == scheduler.Partitions && len(plan.Placements) == 0 && fetching == "":
			addf(fullPrefix+"(%d of %d) are full: %s", explanation.Feasible, explanation.Nodes, explanation.Text())
		}
		waits = append(waits, poolWaits...)
	} else if r.Status == sheaf.RunRunning { // everything is placed: at least explain why these nodes were preferred
		req := scheduler.Request{Job: r.LocalJob(), Nodes: e.describeNodes(snap, r.LocalJob(), r, nowMs)}
		explanation.Preferred = scheduler.Schedule(req).Explanation.Preferred
	}
	if reason := e.guaranteeShortage(snap, r); reason != "" {
		waits = append(waits, reason)
	} else if reason := e.preparingReason(snap, r); reason != "" {
		waits = append(waits, reason)
	} else if fetching != "" {
		waits = append(waits, fetching)
	} else if n := r.InFlight(); n > 0 && nowMs-r.StartedMs > startupMs && !e.Tracker.HasRunning(r.ID) {
		waits = append(waits, queuedReason(n)+e.describeQueues(snap, r))
	}
	return explanation, waits
}

// fullPrefix begins the reason of a run that has more partitions than its nodes have slots.
const fullPrefix = "the nodes that can take it "

// IsOnlyFull reports whether, by the reasons from Explain, a run waits for nothing but free slots.
func IsOnlyFull(waits []string) bool {
	return len(waits) == 1 && strings.HasPrefix(waits[0], fullPrefix)
}

// preparingPrefix begins the reason of a run that nodes are preparing.
const preparingPrefix = "preparing the "

// preparingReason names the nodes that have been preparing a run for some time, or returns "".
func (e *Evaluator) preparingReason(snap *state.Snapshot, r *state.Run) string {
	count, first, since := e.Tracker.Preparing(r.ID)
	n, elapsed := snap.Node(first), time.Since(since)
	if n == nil || elapsed.Milliseconds() < startupMs {
		return ""
	}
	nodes := n.Name
	if count > 1 {
		nodes += fmt.Sprintf(" and %d more", count-1)
	}
	return fmt.Sprintf("%s%s on %s, for %v", preparingPrefix, cmp.Or(r.CurrentTask().Artifact(), "task"), nodes, elapsed.Round(time.Second))
}

// fetchingPrefix begins the reason of a run that waits for downloads.
const fetchingPrefix = "fetching inputs on "

// fetchingReason describes the downloads that a run waits for, or returns "".
func (e *Evaluator) fetchingReason(snap *state.Snapshot, r *state.Run) string {
	d := e.Tracker.Downloads(r.ID)
	if len(d.Nodes) == 0 {
		return ""
	}
	nodes := fmt.Sprintf("%d nodes", len(d.Nodes))
	if n := snap.Node(d.Nodes[0]); n != nil && len(d.Nodes) == 1 {
		nodes = n.Name
	}
	return fmt.Sprintf("%s%s: %d of %d files, %s", fetchingPrefix, nodes, d.Done, d.Files, sheaf.Size(d.Bytes).Rounded())
}

func queuedReason(executions int) string {
	return fmt.Sprintf("its executions on nodes (%d) are queued, being prepared, or very short", executions)
}

// IsOnlyQueued reports whether, by the reasons from Explain, a run waits for nothing but its preparation, its inputs or its turn.
func IsOnlyQueued(r *state.Run, waits []string) bool {
	return len(waits) == 1 && slices.ContainsFunc([]string{queuedReason(r.InFlight()), preparingPrefix, fetchingPrefix},
		func(prefix string) bool { return strings.HasPrefix(waits[0], prefix) })
}

// describeRuns lists some runs with their statuses.
func describeRuns(snap *state.Snapshot, ids []sheaf.RunID) string {
	var names []string
	for _, id := range ids[:min(len(ids), maxListed)] {
		status := "gone"
		if dependency := snap.Run(id); dependency != nil {
			status = string(dependency.Status)
		}
		names = append(names, fmt.Sprintf("%s (%s)", id, status))
	}
	if more := len(ids) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return strings.Join(names, ", ")
}

// boundNodeWaits lists the partitions of an ops run that wait for their node to come back.
func boundNodeWaits(snap *state.Snapshot, r *state.Run) (waits []string) {
	for _, x := range r.Ranges(sheaf.PartitionPending) {
		for p := x.First; p <= x.Last; p++ {
			n := snap.NodeByNumber(r.Nodes[p])
			condition := "gone"
			switch {
			case n == nil:
			case n.Placeable():
				continue
			case n.Status == sheaf.NodeDown:
				condition = "down"
			case !n.Eligible:
				condition = "ineligible for new work"
			default:
				condition = "not connected yet"
			}
			if len(waits) == maxListed {
				return append(waits, "and more of its partitions wait for their nodes")
			}
			name := fmt.Sprint(r.Nodes[p])
			if n != nil {
				name = string(n.ID)
			}
			waits = append(waits, fmt.Sprintf("partition %d can run only on node %s, which is %s", p, name, condition))
		}
	}
	return waits
}

// pushWaits lists the reasons why a run's work on transient clients is held up.
func (e *Evaluator) pushWaits(snap *state.Snapshot, r *state.Run) (waits []string) {
	assigned := false
	for n := range snap.Nodes() {
		if n.Transient == nil || snap.AssignedOn(r, n.Number) == 0 {
			continue
		}
		assigned = true
		if reason := e.Tracker.Rejection(n.ID); reason != "" && len(waits) < maxListed {
			waits = append(waits, fmt.Sprintf("node %s starts no tasks: %s", n.Name, reason))
		}
	}
	if assigned && len(e.Holders(snap)) == 0 {
		waits = append(waits, "no lasting client accepts the results of transient clients: start one, or check `agent node status`")
	}
	return waits
}

// throttleWaits lists the hosts that a run's nodes wait for, if the run reads remote inputs or files.
func (e *Evaluator) throttleWaits(snap *state.Snapshot, r *state.Run) (waits []string) {
	if len(inputOrigins(r.Job)) == 0 && len(sheaf.TaskFiles(&r.Job.Task)) == 0 {
		return nil
	}
	var numbers []uint32
	if r.Split.Active {
		numbers = append(numbers, r.Split.Node)
	}
	for _, c := range r.NodeCounts() {
		if c.Assigned > 0 {
			numbers = append(numbers, c.Node)
		}
	}
	for _, number := range numbers {
		node := nodeID(snap, number)
		for _, x := range e.Tracker.Throttles(node) {
			left := time.Until(x.Until)
			if left <= 0 {
				continue
			}
			if len(waits) == maxListed {
				return append(waits, "and it waits for more hosts")
			}
			if x.Reason == sheaf.SlowHost {
				waits = append(waits, fmt.Sprintf("node %s waits for %s, which is slow to send a block", node, x.Host))
				continue
			}
			waits = append(waits, fmt.Sprintf("node %s waits %v for %s, which answered %q: the host asks for fewer requests",
				node, left.Round(time.Second), x.Host, x.Reason))
		}
	}
	return waits
}
