package worker

import (
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// executionItem returns the item of an execution, with a path that its task can open.
func executionItem(d *runData, x *execution.Execution) sandbox.Item {
	var mounts []*driverpb.Mount
	if t, ok := x.Data.(*task); ok && t.space != nil && d.driverState.hostPaths {
		mounts = t.space.Mounts
	}
	if x.Shard == nil {
		return sandbox.Item{}
	}
	own, _ := x.Shard.CutBroadcasts(d.job)
	return d.task.Item(&own, mounts)
}

// readsWhole reports whether every partition reads all inputs as they are, although it has a shard.
func (d *runData) readsWhole() bool { return d.job.Split.Columns() != nil && !d.job.Reuse }
