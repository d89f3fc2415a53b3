package httpapi

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func (a *API) nodeWork(ctx context.Context, in *NodeParam) (*Body[api.NodeWork], error) {
	if err := a.verifyRead(ctx, false); err != nil {
		return nil, err
	}
	snap := a.Server.Snapshot()
	n, err := findNode(snap, in.Node)
	if err != nil {
		return nil, err
	}
	work := api.NodeWork{Runs: []api.NodeRun{}, Results: jobsWithOutputs(ctx, snap, n)}
	for r := range snap.LiveRuns() {
		assigned := snap.AssignedOn(r, n.Number)
		if assigned == 0 {
			continue
		}
		var partitions []int
		for _, x := range a.Server.RunningAttempts(r) {
			if x.Node == n.ID {
				partitions = append(partitions, x.Partition)
			}
		}
		work.CPU += len(partitions) * n.CPUFor(r.Job.Task.Resources)
		work.Memory += int64(len(partitions)) * int64(r.Job.Task.Resources.Memory)
		if r.IsPack() || !aclFrom(ctx).Allows(ReadJobs, r.Job.Namespace) {
			continue
		}
		running := sheaf.Ranges{}
		slices.Sort(partitions)
		for _, p := range partitions {
			running = running.Add(p)
		}
		work.Runs = append(work.Runs, api.NodeRun{Run: a.stub(ctx, r), Assigned: assigned, Running: running})
	}
	return &Body[api.NodeWork]{Body: work}, nil
}

// jobsWithOutputs returns the jobs that the caller may read, and that have outputs on a node.
func jobsWithOutputs(ctx context.Context, snap *state.Snapshot, n *state.Node) []string {
	jobs := map[string]bool{}
	for r := range snap.Runs() {
		if !r.IsPack() && r.IsHeldOn(n.Number) && aclFrom(ctx).Allows(ReadJobs, r.Job.Namespace) {
			jobs[strings.TrimPrefix(r.Job.Namespace+"/"+r.Job.Name, sheaf.DefaultNamespace+"/")] = true
		}
	}
	return slices.Sorted(maps.Keys(jobs))
}
