package recovery

import (
	"context"
	"maps"
	"slices"
	"time"

	"fmt"

	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxReports bounds the reports that wait for the log. A node whose report does not fit is asked to check all its outputs.
	maxReports = 256
	// rescanInterval is the minimum time between two requests to a node to check all outputs of a run.
	rescanInterval = time.Minute
)

// report lists committed outputs that a node cannot read.
type report struct {
	node sheaf.NodeID
	*wire.Lacking
}

// rescan is a request to a node to check all its outputs of a run.
type rescan struct {
	node       sheaf.NodeID
	run        sheaf.RunID
	generation uint32
}

// ReportMissing queues a node's report of missing outputs. It does not block.
func (c *Controller) ReportMissing(node sheaf.NodeID, missing *wire.Lacking) {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case c.reports <- report{node, missing}:
	default:
		c.overflow[node] = true
	}
}

// RecordMissing is like ReportMissing, but waits for the log.
func (c *Controller) RecordMissing(ctx context.Context, node sheaf.NodeID, missing *wire.Lacking) error {
	return c.handleReport(ctx, report{node, missing})
}

// runReports logs the queued reports until ctx is done.
func (c *Controller) runReports(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case x := <-c.reports:
			if err := c.handleReport(ctx, x); err != nil && ctx.Err() == nil {
				c.Logger.Warn("cannot record missing outputs", "node", x.node, "error", err)
			}
			c.requestRescan(x)
		}
		for _, node := range c.takeOverflow() {
			c.hub.CheckOutputs(node, "")
		}
	}
}

// takeOverflow returns the nodes whose reports were dropped, once the queue is empty.
func (c *Controller) takeOverflow() []sheaf.NodeID {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.reports) > 0 {
		return nil
	}
	defer clear(c.overflow)
	return slices.Collect(maps.Keys(c.overflow))
}

// requestRescan has a node that is missing one output check all others of the run, so that one retry recomputes them all.
func (c *Controller) requestRescan(x report) {
	r := c.Snapshot().Run(sheaf.RunID(x.Outputs.GetRun()))
	if r == nil {
		return
	}
	maps.DeleteFunc(c.rescanned, func(_ rescan, t time.Time) bool { return time.Since(t) > rescanInterval })
	if key := (rescan{x.node, r.ID, r.Generation}); c.rescanned[key].IsZero() {
		c.rescanned[key] = time.Now()
		c.hub.CheckOutputs(x.node, r.ID)
	}
}

// handleReport logs the missing outputs of a report. It ignores outputs that the log does not place on the reporting node.
func (c *Controller) handleReport(ctx context.Context, x report) error {
	missing := x.Outputs
	if missing == nil || len(missing.First) != len(missing.Count) || len(missing.First) != len(missing.Attempt) {
		return nil
	}
	isShared := c.isInBucket(x)
	if !isShared {
		if err := c.dropHolder(ctx, x); err != nil {
			return err
		}
	}
	snap := c.Snapshot()
	r, n := snap.Run(sheaf.RunID(missing.Run)), snap.Node(x.node)
	if r == nil || n == nil || r.Partitions == nil {
		return nil
	}
	lost, found := newExecutions(r), false
	add := func(partition int, attempt uint32) error {
		found = true
		state.AppendExecution(lost, partition, attempt)
		if len(lost.First) < control.MaxRanges {
			return nil
		}
		batch := lost
		lost = newExecutions(r)
		return c.recordLoss(ctx, x.node, batch, x.Reason)
	}
	for i, first := range missing.First {
		end, attempt := int(first)+int(missing.Count[i]), missing.Attempt[i]
		for p := int(first); p < min(end, r.Partitions.Len()); p++ {
			row := r.Partitions.Row(p)
			isHolder := row.Node == n.Number || isShared && row.Copy == n.Number
			if row.State == sheaf.PartitionSucceeded && row.Attempt == attempt && isHolder {
				if err := add(p, attempt); err != nil {
					return err
				}
			}
		}
		if reduce := r.Reduce; r.IsReduce(end-1) && reduce.Done && reduce.Attempt == attempt && reduce.Node == n.Number {
			if err := add(r.Partitions.Len(), attempt); err != nil {
				return err
			}
		}
	}
	if !found && x.MergeAttempt > 0 && r.Result.Sealed && r.Result.Attempt == x.MergeAttempt && r.Result.Node == n.Number {
		lost = manifestProxy(r)
	}
	return c.recordLoss(ctx, x.node, lost, x.Reason)
}

// isInBucket reports whether the damage of a report is in an object, which both holders refer to. That shows when the same report follows
// the repair.
func (c *Controller) isInBucket(x report) bool {
	r := c.Snapshot().Run(sheaf.RunID(x.Outputs.Run))
	if r == nil || delivery.Bucket(r.Job) == nil {
		return false
	}
	key := fmt.Sprint(r.ID, x.Outputs.First, x.Outputs.Attempt, x.Reason)
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.damages, func(_ string, t time.Time) bool { return time.Since(t) > rescanInterval })
	isRepeated := !c.damages[key].IsZero()
	c.damages[key] = time.Now()
	return isRepeated
}

// dropHolder takes a node out of the rows of its missing outputs that have another holder.
func (c *Controller) dropHolder(ctx context.Context, x report) error {
	snap, e := c.Snapshot(), x.Outputs
	if r := snap.Run(sheaf.RunID(e.Run)); r == nil || !snap.KeepsTwo(r) || !snap.HasTwo((*state.Node).IsLasting) {
		return nil
	}
	for lo := 0; lo == 0 || lo < len(e.First); lo += control.MaxRanges {
		hi := min(lo+control.MaxRanges, len(e.First))
		reply, err := c.Propose(ctx, &fsm.ChangeCopies{Drop: string(x.node), IsMissing: true, MergeAttempt: x.MergeAttempt,
			Outputs: &wire.Executions{Run: e.Run, First: e.First[lo:hi], Count: e.Count[lo:hi], Attempt: e.Attempt[lo:hi]}})
		if err != nil {
			return control.IgnoreStale(err) // deleted meanwhile
		}
		if reply.Moved > 0 {
			c.Logger.Warn("a node is missing outputs that have another copy", "node", x.node, "run", e.Run, "outputs", reply.Moved,
				"reason", x.Reason)
		}
	}
	return nil
}

// recordLoss logs that a node has lost outputs.
func (c *Controller) recordLoss(ctx context.Context, node sheaf.NodeID, lost *wire.Executions, reason string) error {
	if len(lost.First) == 0 {
		return nil
	}
	if r := c.Snapshot().Run(sheaf.RunID(lost.Run)); r != nil && r.Share != nil && c.links != nil {
		c.Logger.Warn("a node is missing outputs of a share", "node", node, "run", lost.Run, "home", r.Share.Home, "reason", reason)
		return c.links.DropLost(ctx, r, lost)
	}
	reply, err := c.Propose(ctx, &fsm.InvalidateOutput{Outputs: lost, Reason: reason, Note: true})
	if err == nil && reply.Partitions+reply.Lost > 0 {
		c.Logger.Warn("a node is missing committed outputs",
			"node", node, "run", lost.Run, "recomputing", reply.Partitions, "recorded", reply.Lost, "reason", reason)
	}
	return control.IgnoreStale(err) // deleted meanwhile
}

// manifestProxy returns one output to record as lost in place of a run's merged manifest, whose loss alone the log cannot record. A
// retry that recomputes any output also merges again. With a reduce it is the reduce's output: a retry repeats the reduce in any case.
func manifestProxy(r *state.Run) *wire.Executions {
	e := newExecutions(r)
	switch {
	case !r.Status.Terminal() || len(r.Lost) > 0 || r.Reduce.Lost: // merged again anyway
	case r.Reduce.Done:
		state.AppendExecution(e, r.Partitions.Len(), r.Reduce.Attempt)
	default:
		for p, row := range r.Partitions.In(sheaf.PartitionSucceeded) {
			state.AppendExecution(e, p, row.Attempt)
			break
		}
	}
	return e
}
