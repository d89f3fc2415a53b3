package retention

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// ReportDiskPressure handles the report that a node's disk is too full. It repeats the deletions that the node has missed. Any other run
// stays: package copier may move it.
func (r *Reaper) ReportDiskPressure(node sheaf.NodeID, report *wire.Crowded) {
	snap := r.Snapshot()
	for _, usage := range report.Runs {
		if id := sheaf.RunID(usage.Run); snap.Run(id) == nil {
			r.hub.DeleteOutputs(node, state.Tombstone{Run: id})
		}
	}
}
