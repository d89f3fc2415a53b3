package retention

import (
	"context"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxPressured limits how many nodes wait for free space on their disks. A node beyond the limit reports again.
const maxPressured = 1024

// ReportDiskPressure records that a node's disk is too full, and how much of it each run uses.
func (r *Reaper) ReportDiskPressure(node sheaf.NodeID, report *wire.Crowded) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pressured) < maxPressured {
		r.pressured[node] = report
	}
	r.Wake()
}

// relieveDiskPressure deletes the oldest runs of nodes whose disks are too full, as many as necessary. The node reports how much it
// stores of each run; the log decides whether it stores anything of it at all.
func (r *Reaper) relieveDiskPressure(ctx context.Context) error {
	r.mu.Lock()
	reports := r.pressured
	r.pressured = map[sheaf.NodeID]*wire.Crowded{}
	r.mu.Unlock()
	snap := r.Snapshot()
	for node, report := range reports {
		n := snap.Node(node)
		if n == nil {
			continue
		}
		// Runs that are already deleted free their space anyway. The node had not heard of the deletion, or lost the message.
		for _, usage := range report.Runs {
			if id := sheaf.RunID(usage.Run); snap.Run(id) == nil {
				subtract(report, usage)
				r.hub.DeleteOutputs(node, id, "")
			}
		}
		if report.Bytes == 0 && report.Files == 0 {
			continue
		}
		runs := r.history.takeToFree(r.Clock.NowMs(), report, batchSize, func(id sheaf.RunID) bool { return storedOn(snap.Run(id), n) })
		if len(runs) == 0 {
			r.Logger.Error("a node's disk is too full, and no finished run can be deleted there",
				"node", n.Name, "bytes", report.Bytes, "files", report.Files)
		} else if err := r.deleteRuns(ctx, runs, "the disk of node "+n.Name+" is too full"); err != nil {
			return err
		}
	}
	return nil
}

// subtract lowers the space that a node needs by the usage of a run.
func subtract(need *wire.Crowded, usage *wire.Kept) {
	need.Bytes -= min(need.Bytes, usage.Bytes)
	need.Files -= min(need.Files, usage.Files)
}

// storedOn reports whether a node stores outputs of a run, or logs of its failures.
func storedOn(r *state.Run, n *state.Node) bool {
	if r == nil {
		return false
	}
	if r.OutputsOn(n.Number) > 0 {
		return true
	}
	if r.Partitions != nil {
		for range r.Partitions.RowsOn(sheaf.PartitionFailed, n.Number) {
			return true
		}
	}
	return false
}

// takeToFree takes the oldest finished runs that are stored on a node, until they free the space that it needs or there are limit of
// them. It takes none that is younger than MinAge, and subtracts their usage from need.
func (h *history) takeToFree(nowMs int64, need *wire.Crowded, limit int, stored func(sheaf.RunID) bool) (runs []sheaf.RunID) {
	usages := make(map[sheaf.RunID]*wire.Kept, len(need.Runs))
	for _, usage := range need.Runs {
		usages[sheaf.RunID(usage.Run)] = usage
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.order {
		if need.Bytes == 0 && need.Files == 0 || len(runs) == limit || h.gap.Age(nowMs, f.endedMs) < h.MinAge {
			break
		}
		usage := usages[f.id]
		if helps := min(need.Bytes, usage.GetBytes()) > 0 || min(need.Files, usage.GetFiles()) > 0; helps && !h.stale(f) && stored(f.id) {
			delete(h.endedMs, f.id)
			runs = append(runs, f.id)
			subtract(need, usage)
		}
	}
	return runs
}
