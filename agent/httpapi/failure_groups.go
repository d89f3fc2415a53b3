package httpapi

import (
	"context"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/errorline"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxPartitionsWithInputs is how many partitions of a failure group have their files named. Each costs a read of the shard manifest.
const maxPartitionsWithInputs = 5

func (a *API) runErrors(ctx context.Context, in *RunRead) (*Body[api.ErrorsReply], error) {
	_, r, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, err
	}
	groups, err := a.failureGroups(ctx, r)
	return &Body[api.ErrorsReply]{headers, api.ErrorsReply{Groups: groups}}, err
}

// failureGroups returns a run's failures with the items that failed, as the caller may see them.
func (a *API) failureGroups(ctx context.Context, r *state.Run) ([]sheaf.ErrorGroup, error) {
	groups := []sheaf.ErrorGroup{}
	if r.Errors == nil {
		return groups, nil
	}
	for _, entry := range r.Errors.Groups {
		g := entry.Group
		if len(g.Partitions) > 0 {
			first := []sheaf.Partition{{Index: g.Partitions[0].First}}
			if err := a.addRowValues(ctx, r, first, false); err != nil {
				return nil, err
			}
			g.Row = first[0].Row
		}
		if !mayReadOutputs(ctx, r.Job.Namespace) {
			g.Example = ""
		} else if err := a.addInputs(ctx, r, &g); err != nil {
			return nil, err
		}
		g.Cause = errorline.Find(g.Example)
		groups = append(groups, g)
	}
	return groups, nil
}

// addInputs names the files of a group's first partitions.
func (a *API) addInputs(ctx context.Context, r *state.Run, g *sheaf.ErrorGroup) (err error) {
	for i, left := 0, maxPartitionsWithInputs; i < len(g.Partitions) && left > 0 && err == nil; i++ {
		x := g.Partitions[i]
		n := min(x.Last-x.First+1, left)
		left -= n
		err = a.eachFirstInput(ctx, r, x.First, n, func(first sheaf.FailedInput) { g.Inputs = append(g.Inputs, first) })
	}
	return err
}

// eachFirstInput calls visit with the first file of each of some partitions, if the job splits files.
func (a *API) eachFirstInput(ctx context.Context, r *state.Run, first, count int, visit func(sheaf.FailedInput)) error {
	if r.Job.Split == nil || r.Job.Split.Columns() != nil || !r.Manifest.Sealed || r.Share != nil {
		return nil
	}
	return a.Server.Shards(ctx, r, first, count, 1, func(read outputs.ShardInfo) error {
		if len(read.Atoms) > 0 {
			visit(sheaf.FailedInput{Partition: read.Partition, Path: read.Atoms[0].Path, More: read.Total - 1 - len(r.Job.Broadcasts())})
		}
		return nil
	})
}
