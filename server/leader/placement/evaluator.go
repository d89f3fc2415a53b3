// Package placement places the work of runs. An Evaluator takes runs from the broker, describes them and the nodes to the scheduler,
// and submits the resulting plans. From the same descriptions it explains why a run waits. A Retractor takes placed work back.
package placement

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/leader/broker"
	"github.com/sheaf-run/agent/server/leader/nodehealth"
	"github.com/sheaf-run/agent/server/leader/planner"
	"github.com/sheaf-run/agent/server/leader/reachability"
	"github.com/sheaf-run/agent/server/leader/tracker"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/multiregion"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// workers is how many evaluations run concurrently. They are short, and mostly wait milliseconds for the log. The plans of all
	// waiting evaluations share one write, so that each write places many small runs.
	workers = 64
	// maxReady is how many pending partitions one evaluation considers: more than the nodes take at a time. If they take all of them,
	// another evaluation follows immediately.
	maxReady = 1 << 18
	// maxRetries is how many partitions that failed before are kept off the node that failed them. Any further ones may go there again.
	maxRetries = 4096
	// rejectedDelay is the wait after a plan that was rejected in part or as a whole.
	rejectedDelay = 250 * time.Millisecond
)

// Evaluator evaluates the runs of one term. Set its fields before use.
type Evaluator struct {
	control.Env
	Broker  *broker.Broker
	Planner *planner.Planner
	Tracker *tracker.Tracker
	Health  *nodehealth.Monitor
	Prober  *reachability.Prober
	Regions *multiregion.Monitor
	Lister  *multiregion.Lister
	// Limiter and Preemptor apply the quotas.
	Limiter   *Limiter
	Preemptor *Preemptor
	// Suspected reports whether a node may be dead, so that it gets no work.
	Suspected func(sheaf.NodeID) bool
	// OutputsGrace is how long a merge waits for nodes that are down. It only appears in explanations.
	OutputsGrace time.Duration
	// WantDisk tells a node that a task waits for more free space than it has.
	WantDisk func(node sheaf.NodeID, bytes int64)
	// Federation is the name of this region in its federation, or "".
	Federation string

	loads      loadCache
	pools      poolCache
	shortages  shortageCache
	solo       soloNodes
	localities sync.Map // *scheduler.Locality by run
	executors  sync.Map // *executors by downstream run
	withheld   sync.Map // its keys are the runs of which nothing is placed at present; see [Reclaimer.Recall]
}

// Enqueue requests an evaluation of a run if it needs work placed, now or at a known time.
func (e *Evaluator) Enqueue(r *state.Run, need state.Need) {
	if need.Split || need.Merge || need.Reduce || need.Ready > 0 {
		e.Broker.Enqueue(r.ID, weight(r))
	} else if need.NextMs > 0 {
		e.Broker.EnqueueAfter(r.ID, weight(r), e.Clock.Until(need.NextMs))
	}
}

func weight(r *state.Run) broker.Weight {
	return broker.Weight{Namespace: r.Job.Namespace, Priority: r.Priority()}
}

// Run processes evaluations until ctx is done.
func (e *Evaluator) Run(ctx context.Context) error {
	var g errgroup.Group
	for range workers {
		g.Go(func() error { return e.runWorker(ctx) })
	}
	return g.Wait()
}

func (e *Evaluator) runWorker(ctx context.Context) error {
	for {
		lease, err := e.Broker.Next(ctx)
		if err != nil {
			return err
		}
		switch placed, err := e.evaluate(ctx, lease.Run); {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			e.Logger.Warn("cannot evaluate a run", "run", lease.Run, "error", err)
			e.Broker.Nack(lease, err.Error())
		default:
			e.Broker.Ack(lease, placed)
		}
	}
}

// evaluate places the work that a run needs. It queues the run again if more can be placed now or at a known time.
func (e *Evaluator) evaluate(ctx context.Context, id sheaf.RunID) (placed int, err error) {
	snap := e.Snapshot()
	r := snap.Run(id)
	if _, isWithheld := e.withheld.Load(id); isWithheld || r == nil || r.Status.Terminal() {
		return 0, nil
	}
	nowMs := e.Clock.NowMs()
	need := r.Need(nowMs)
	nextMs := need.NextMs
	defer func() {
		if nextMs > 0 && err == nil {
			e.Broker.EnqueueAfter(id, weight(r), e.Clock.Until(nextMs))
		}
	}()
	for _, p := range r.Prepare {
		if !p.Exhausted && p.NotBeforeMs > nowMs && (nextMs == 0 || p.NotBeforeMs < nextMs) {
			nextMs = p.NotBeforeMs
		}
	}
	spare := e.Limiter.headroom(snap, r)
	if spare == 0 {
		e.Limiter.Wake() // the run may have more to place than at the last division, after a delay or with faster nodes
	}
	if r.HasSoloPartitions {
		nextMs = nowMs + soloInterval.Milliseconds()
		if placements, isWaiting := e.planSolo(snap, r, min(spare, headroom(snap, r, nowMs), need.Ready), nowMs); isWaiting {
			result, err := e.Planner.Submit(ctx, planner.Plan{Run: id, Kind: wire.Kind_KIND_PARTITION, Placements: placements})
			return result.Placed, err
		}
	}
	req, kind, ok := e.request(snap, r, need, nowMs, spare, e.locality(r))
	if !ok {
		return 0, nil
	}
	if slices.ContainsFunc(req.Nodes, func(n scheduler.Node) bool { return n.Exclusion == soloExclusion }) {
		nextMs = nowMs + soloInterval.Milliseconds()
	}
	plan := multiregion.Schedule(snap, r, req)
	e.askForDisk(snap, req.Job, plan.Explanation)
	if r.Spread != nil && kind == wire.Kind_KIND_PARTITION && limited(snap, r) {
		var trimmed bool
		plan.Placements, trimmed = trimLocal(plan.Placements, spare)
		if trimmed && spare > 0 {
			e.Broker.Enqueue(id, weight(r)) // other regions may take the rest
		}
	}
	if retryMs := nowMs + plan.RetryAfter.Milliseconds() + 1; plan.RetryAfter > 0 && (nextMs == 0 || retryMs < nextMs) {
		nextMs = retryMs
	}
	result, err := e.Planner.Submit(ctx, planner.Plan{Run: id, Kind: kind, Placements: plan.Placements})
	if err != nil {
		return result.Placed, err
	}
	if result.Rejected > 0 {
		e.Logger.Debug("part of a plan was rejected", "run", id, "partitions", result.Rejected, "reason", result.Reason)
		e.Broker.EnqueueAfter(id, weight(r), rejectedDelay)
	}
	if requested := req.Ready.Len(); kind == wire.Kind_KIND_PARTITION && requested > 0 && plan.Unplaced == 0 && need.Ready > requested &&
		(requested == maxReady || requested < min(spare, headroom(snap, r, nowMs)) && r.Nodes == nil) {
		// More partitions are ready than one evaluation considers, or these were only the largest ones.
		e.Broker.Enqueue(id, weight(r))
	}
	return result.Placed, nil
}

// askForDisk has one node make space, if a lack of it keeps the work of a job from every node.
func (e *Evaluator) askForDisk(snap *state.Snapshot, job *sheaf.Job, x scheduler.Explanation) {
	var best *state.Node
	for _, reason := range x.Reasons {
		if reason.Code != scheduler.Disk || x.Placeable() {
			continue
		}
		for _, id := range reason.Nodes {
			n := snap.Node(id)
			if n != nil && n.IsLasting() && (best == nil || n.Resources.Disk > best.Resources.Disk) {
				best = n
			}
		}
	}
	if best != nil && e.WantDisk != nil {
		e.WantDisk(best.ID, int64(job.Task.Resources.Disk))
	}
}

// request builds the request to the scheduler, and reports whether the run needs anything placed. spare is how many executions its
// quota allows in this region. locality may be nil.
func (e *Evaluator) request(
	snap *state.Snapshot, r *state.Run, need state.Need, nowMs int64, spare int, locality *scheduler.Locality,
) (scheduler.Request, wire.Kind, bool) {
	req := scheduler.Request{Job: r.LocalJob(), Pin: pinnedNode(snap, r)}
	kind := wire.Kind_KIND_PARTITION
	// A merge or reduce waits until the nodes and regions are back, or package recovery has the outputs recomputed.
	outputsUnavailable := func() bool {
		return e.Regions.UnavailableOutputs(snap, r) > 0 || len(e.Regions.Disconnected(snap, r)) > 0
	}
	switch {
	case need.Split:
		req.Kind, kind = scheduler.Split, wire.Kind_KIND_SPLIT
	case need.Merge:
		req.Kind, kind = scheduler.Merge, wire.Kind_KIND_MERGE
		if r.Publishes() || r.Result.Publishing {
			req.Publish = r.Job.Publish.To
		}
		if r.Result.Publishing {
			req.Writer = nodeID(snap, r.Result.Node)
		} else if outputsUnavailable() {
			return req, kind, false
		}
	case need.Reduce:
		req.Job, req.Kind, kind = r.Job.Reducing(), scheduler.Reduce, wire.Kind_KIND_REDUCE
		req.WantsSameNode = r.Job.Reuse && r.Job.Multiregion != nil && r.Reduce.Failures == 0
		if spare == 0 || outputsUnavailable() {
			return req, kind, false
		}
	case need.Ready > 0:
		limit := headroom(snap, r, nowMs)
		if r.Spread == nil {
			limit = min(limit, spare)
		}
		if limit == 0 {
			return req, kind, false // the end of an execution triggers another evaluation
		}
		if r.Nodes != nil {
			return e.opsRequest(snap, r, limit, nowMs), kind, true
		}
		if r.IsDownstream() {
			e.listDownstream(snap, r, &req, need.Ready, limit, nowMs)
		} else {
			listReady(snap, r, &req, locality, need.Ready, limit, nowMs)
		}
	default:
		return req, kind, false
	}
	req.Nodes = e.describeNodes(snap, req.Job, r, nowMs)
	for i := range req.Nodes {
		if n := &req.Nodes[i]; spare == 0 && !n.Region {
			n.RejectReason = "the quota of the namespace is used up in this region"
		}
	}
	e.Preemptor.steer(r.ID, &req)
	return req, kind, true
}

// opsRequest builds the request for a run whose partitions are each bound to one node. It leaves out all other nodes.
func (e *Evaluator) opsRequest(snap *state.Snapshot, r *state.Run, limit int, nowMs int64) scheduler.Request {
	req := scheduler.Request{Job: r.Job, Bound: []sheaf.NodeID{}}
	wanted := map[sheaf.NodeID]bool{}
	for _, x := range r.Ready(nowMs, 0, maxReady) {
		for p := x.First; p <= x.Last; p++ {
			n := snap.NodeByNumber(r.Nodes[p])
			if n == nil || len(req.Bound) == limit && n.Placeable() {
				continue
			}
			wanted[n.ID] = true
			if n.Placeable() { // a partition whose node is unavailable must not displace another
				req.Ready = req.Ready.Add(p)
				req.Bound = append(req.Bound, n.ID)
			}
		}
	}
	req.Nodes = slices.DeleteFunc(e.describeNodes(snap, r.Job, r, nowMs), func(n scheduler.Node) bool { return !wanted[n.ID] })
	return req
}

// headroom returns how many more executions of a run may be placed. The state machine enforces the limit; this check only avoids plans
// that it would reject, and leaves room for the later stages that share it.
func headroom(snap *state.Snapshot, r *state.Run, nowMs int64) int {
	limit := parallelism(snap, r)
	if limit == 0 {
		return sheaf.MaxPartitions
	}
	for _, other := range snap.SharingLimit(r) {
		if limit -= other.InFlight(); other.Stage.Depth > r.Stage.Depth {
			limit -= other.Need(nowMs).Ready
		}
	}
	return max(0, limit-r.InFlight())
}

// parallelism returns how many executions of a run may be assigned at a time; 0 means no limit.
func parallelism(snap *state.Snapshot, r *state.Run) int {
	if !r.LimitDependsOnNodes() {
		return r.MaxInFlight(0)
	}
	var nodes []*sheaf.Node
	for n := range snap.Nodes() {
		nodes = append(nodes, &n.Node)
	}
	return r.MaxInFlight(len(match.ForJob(r.Job).Feasible(nodes, snap.Level())))
}

// largestUnplaced returns up to limit partitions of r that were never placed and have far more bytes than the others, or nil.
func largestUnplaced(r *state.Run, limit int) sheaf.Ranges {
	return scheduler.Largest(r.Manifest.Largest, limit, r.Partitions.IsFresh)
}

// nodeID returns the ID of the node with a number. For a purged node it returns an ID that no node has, so that work pinned to it is
// not placed anywhere else.
func nodeID(snap *state.Snapshot, number uint32) sheaf.NodeID {
	if n := snap.NodeByNumber(number); n != nil {
		return n.ID
	}
	return "(forgotten)"
}

// pinnedNode returns the node whose listing a run follows: the node of its split, or else any node that already has work of it.
func pinnedNode(snap *state.Snapshot, r *state.Run) sheaf.NodeID {
	var number uint32
	switch {
	case r.Share != nil && r.Share.Lister != 0:
		number = r.Share.Lister
	case r.Spread != nil && r.Job.Split != nil:
		if r.Partitions != nil {
			number = r.Spread.Lister
		}
	case r.Split.Done:
		number = r.Split.Node
	case !r.Job.Splits() && len(r.Job.Inputs) > 0:
		for _, c := range r.NodeCounts() {
			if c.Assigned+c.Committed > 0 {
				number = cmp.Or(r.Pin, c.Node)
				break
			}
		}
	}
	if r.SharedFiles && (!r.Job.Splits() || number != 0 && snap.NodeByNumber(number) == nil) {
		return scheduler.SharedPin
	}
	if number == 0 {
		return ""
	}
	return nodeID(snap, number)
}

// retries returns the partitions in ready that failed before, according to the run's failure groups.
func retries(snap *state.Snapshot, r *state.Run, ready sheaf.Ranges) []scheduler.Retry {
	if r.Errors == nil || !r.Job.Retry.OtherNode {
		return nil
	}
	var list []scheduler.Retry
	checked := 0
	for _, g := range r.Errors.Groups {
		for x := range scheduler.Intersect(ready, g.Group.Partitions) {
			for p := x.First; p <= x.Last && checked < maxRetries; p++ {
				checked++
				row := r.Partitions.Row(p)
				if row.Failures == 0 || row.Node == 0 {
					continue
				}
				if n := snap.NodeByNumber(row.Node); n != nil {
					list = append(list, scheduler.Retry{Range: sheaf.Range{First: p, Last: p}, Node: n.ID})
				}
			}
			if checked == maxRetries {
				break
			}
		}
	}
	slices.SortFunc(list, func(a, b scheduler.Retry) int { return cmp.Compare(a.Range.First, b.Range.First) })
	return slices.CompactFunc(list, func(a, b scheduler.Retry) bool { return a.Range == b.Range })
}
