// Package recovery invalidates committed outputs that are lost, so that their partitions run again. An output is lost if its node
// reports it missing, or if a merge needs it and its node has been down for too long.
package recovery

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/multiregion"
	"github.com/sheaf-run/agent/server/multiregion/link"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// Hub is the part of the clients' sessions that a Controller uses.
type Hub interface {
	CheckOutputs(node sheaf.NodeID, run sheaf.RunID)
	Resync(region sheaf.NodeID)
}

// Controller recovers the outputs of one term. Call Wake when a run starts to merge or reduce, and when nodes or outputs change.
type Controller struct {
	control.Loop
	hub     Hub
	regions *multiregion.Monitor
	links   *link.Links // nil outside of a federation
	grace   time.Duration

	reports   chan report
	rescanned map[rescan]time.Time // used only by runReports

	mu       sync.Mutex
	overflow map[sheaf.NodeID]bool // nodes whose reports did not fit in the queue
	damages  map[string]time.Time  // see isInBucket
}

// New returns the controller of a term. grace is how long a merge waits for a node that is down.
func New(env control.Env, hub Hub, regions *multiregion.Monitor, links *link.Links, grace time.Duration) *Controller {
	return &Controller{
		Loop: control.NewLoop(env), hub: hub, regions: regions, links: links, grace: grace,
		reports: make(chan report, maxReports), rescanned: map[rescan]time.Time{}, overflow: map[sheaf.NodeID]bool{},
		damages: map[string]time.Time{},
	}
}

// Run invalidates lost outputs until ctx is done.
func (c *Controller) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.runReports(ctx) })
	return c.Reconcile(ctx, "cannot recompute lost outputs", c.invalidateUnavailable)
}

// invalidateUnavailable invalidates the outputs that a merge or reduce needs and whose nodes have been down for too long.
func (c *Controller) invalidateUnavailable(ctx context.Context) (next time.Duration, err error) {
	snap, nowMs := c.Snapshot(), c.Clock.NowMs()
	inGrace := func(n *state.Node) bool {
		if snap.IsRemoved(n) {
			return false
		}
		left := c.grace - time.Duration(nowMs-n.LostMs)*time.Millisecond
		next = scheduler.Sooner(next, max(left, 0))
		return left > 0
	}
	for r := range snap.LiveRuns() {
		if !needsOutputs(r) {
			continue
		}
		if err := c.invalidateDown(ctx, snap, r, inGrace); err != nil {
			return 0, err
		}
		left, err := c.invalidateRemote(ctx, snap, r, c.grace)
		if err != nil {
			return 0, err
		}
		next = scheduler.Sooner(next, left)
	}
	return next, nil
}

// needsOutputs reports whether the merge or reduce of a run has yet to read its outputs.
func needsOutputs(r *state.Run) bool {
	return (r.Status == sheaf.RunMerging || r.Status == sheaf.RunReducing) && !r.Merge.Done && !r.Result.Publishing && r.Partitions != nil
}

// invalidateDown invalidates the outputs of a run whose nodes are forgotten, or down and not in their grace period.
func (c *Controller) invalidateDown(ctx context.Context, snap *state.Snapshot, r *state.Run, inGrace func(*state.Node) bool) error {
	if err := c.invalidateReused(ctx, snap, r, inGrace); err != nil {
		return err
	}
	counts := r.NodeCounts()
	if r.Reduce.Done { // no partition's count includes it
		counts = append(slices.Clone(counts), table.NodeCount{Node: r.Reduce.Node, Committed: 1})
	}
	for _, count := range counts {
		n := snap.NodeByNumber(count.Node)
		if count.Committed == 0 || n != nil && (n.Status != sheaf.NodeDown || inGrace(n)) {
			continue
		}
		reason := "its node was forgotten"
		if n != nil {
			reason = "node " + string(n.ID) + " is gone"
		}
		if err := c.invalidateOn(ctx, r, count.Node, reason); err != nil {
			return err
		}
	}
	return nil
}

func newExecutions(r *state.Run) *wire.Executions {
	return &wire.Executions{Run: string(r.ID), Generation: r.Generation}
}

func (c *Controller) invalidate(ctx context.Context, e *wire.Executions, reason string) error {
	if len(e.First) == 0 {
		return nil
	}
	_, err := c.Propose(ctx, &fsm.InvalidateOutput{Outputs: e, Reason: reason})
	return control.IgnoreStale(err) // sealed or deleted meanwhile
}

// invalidateOn invalidates all outputs that a run has committed on a node, in as many commands as necessary.
func (c *Controller) invalidateOn(ctx context.Context, r *state.Run, node uint32, reason string) error {
	e := newExecutions(r)
	// The reduce runs again anyway if any partition does.
	if r.Reduce.Done && r.Reduce.Node == node && r.Partitions.OnNode(node).Committed == 0 {
		state.AppendExecution(e, r.Partitions.Len(), r.Reduce.Attempt)
	}
	for p, row := range r.Partitions.RowsOn(sheaf.PartitionSucceeded, node) {
		state.AppendExecution(e, p, row.Attempt)
		if len(e.First) == control.MaxRanges {
			if err := c.invalidate(ctx, e, reason); err != nil {
				return err
			}
			e = newExecutions(r)
		}
	}
	return c.invalidate(ctx, e, reason)
}

// invalidateReused invalidates outputs that a run reuses, if their producer no longer has them or their nodes have been down for too
// long.
func (c *Controller) invalidateReused(ctx context.Context, snap *state.Snapshot, r *state.Run, inGrace func(*state.Node) bool) error {
	e := newExecutions(r)
	for p, origin := range snap.UnreachableReused(r) {
		if origin.Run != nil && origin.Row.State == sheaf.PartitionSucceeded && !origin.Run.Lost.Contains(origin.Partition) {
			if n := snap.NodeByNumber(origin.Row.Node); n != nil && inGrace(n) {
				continue
			}
		}
		state.AppendExecution(e, p, 0)
		if len(e.First) == control.MaxRanges {
			break // the command triggers another pass
		}
	}
	return c.invalidate(ctx, e, "the run that made them no longer has them")
}

// invalidateRemote invalidates the outputs of a run whose nodes in other regions have been down for at least grace. It returns the time
// until that holds for further ones.
func (c *Controller) invalidateRemote(
	ctx context.Context, snap *state.Snapshot, r *state.Run, grace time.Duration,
) (next time.Duration, err error) {
	for _, x := range c.regions.Outages(snap, r) {
		if left := grace - time.Since(x.Since); left > 0 {
			next = scheduler.Sooner(next, left)
			continue
		}
		missing := &wire.Lacking{Outputs: x.Outputs, Reason: "node " + x.Node + " of region " + x.Region + " is gone"}
		if err := c.handleReport(ctx, report{sheaf.RegionNode(x.Region), missing}); err != nil {
			return 0, err
		}
	}
	for _, x := range c.regions.ReusedOutages(snap, r) {
		reason := "node " + x.Node + " of region " + x.Region + " is gone"
		switch left := grace - time.Since(x.Since); {
		case left > 0:
			next = scheduler.Sooner(next, left)
		case r.Status.Terminal(): // a retry finds lost outputs by their producer
			err = c.handleReport(ctx, report{sheaf.RegionNode(x.Region), &wire.Lacking{Outputs: x.Outputs, Reason: reason}})
		default: // the producer keeps them, since the node may come back
			e, n := x.Partitions, min(len(x.Partitions.First), control.MaxRanges) // the command triggers another pass
			e.First, e.Count, e.Attempt = e.First[:n], e.Count[:n], e.Attempt[:n]
			err = c.invalidate(ctx, e, reason)
		}
		if err != nil {
			return 0, err
		}
	}
	return next, nil
}

// Retry applies a retry of a run. For lost outputs it first logs the losses that only the leader knows.
func (c *Controller) Retry(ctx context.Context, retry *fsm.RetryRun) (fsm.Reply, error) {
	id, lost := sheaf.RunID(retry.Run), retry.Which == fsm.RetryRun_WHICH_LOST
	snap := c.Snapshot()
	r := snap.Run(id)
	if r != nil && lost {
		remote := len(c.regions.Outages(snap, r))+len(c.regions.ReusedOutages(snap, r)) > 0
		if _, err := c.invalidateRemote(ctx, snap, r, 0); err != nil {
			return fsm.Reply{}, err
		}
		snap = c.Snapshot()
		if remote && !r.Status.Terminal() && snap.CountUnreachable(r) == 0 {
			return fsm.Reply{Index: snap.Index()}, nil // they are pending already
		}
		r = snap.Run(id)
	}
	if r != nil && lost && retry.Memory == 0 && needsOutputs(r) && snap.CountUnreachable(r) > 0 {
		return c.endGrace(ctx, snap, r)
	}
	reply, err := c.Propose(ctx, retry)
	if err == nil && r != nil && dispatch.NeedsResync(r, lost) {
		for _, n := range snap.Regions() {
			if r.Holds(n) {
				c.hub.Resync(n.ID)
			}
		}
	}
	return reply, err
}

// endGrace retries the lost outputs for which a merge or reduce waits. The log takes no RetryRun in those states.
func (c *Controller) endGrace(ctx context.Context, snap *state.Snapshot, r *state.Run) (fsm.Reply, error) {
	if err := c.invalidateDown(ctx, snap, r, func(*state.Node) bool { return false }); err != nil {
		return fsm.Reply{}, err
	}
	return fsm.Reply{Index: c.Snapshot().Index()}, nil
}
