package worker

import (
	"path"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/workdir"
)

// executionItem returns the item of an execution, with a path that its task can open.
func executionItem(d *runData, x *execution.Execution) (item sandbox.Item) {
	var mounts []*driverpb.Mount
	if t, ok := x.Data.(*task); ok && t.space != nil && d.driverState.hostPaths {
		mounts = t.space.Mounts
	}
	if x.Shard != nil {
		own, _ := x.Shard.CutBroadcasts(d.job)
		item = d.task.Item(&own, mounts)
	}
	item.WorkDir = workspaceWorkDir(d, x)
	return item
}

// workspaceWorkDir returns the working directory of an execution as its task sees it, or "" if it has no workspace.
func workspaceWorkDir(d *runData, x *execution.Execution) string {
	t, ok := x.Data.(*task)
	if !ok || t.space == nil || t.space.WorkspaceDir() == "" {
		return ""
	}
	root := workdir.Mount
	if d.job.Task.Driver == "exec" {
		root = t.space.WorkspaceDir()
	}
	return path.Join(root, d.job.Task.Workspace.Dir)
}

// readsWhole reports whether every partition reads all inputs as they are, although it has a shard.
func (d *runData) readsWhole() bool { return d.job.Split.Columns() != nil && !d.job.Reuse }
