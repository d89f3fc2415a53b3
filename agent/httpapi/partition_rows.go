package httpapi

import (
	"context"

	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// addRowValues adds the values of their rows or combinations to partitions of a run, which are in ascending order. Only with
// batches does it add more than the first row of each.
func (a *API) addRowValues(ctx context.Context, r *state.Run, list []sheaf.Partition, batches bool) error {
	if r.Job.Split.Columns() == nil || !r.Manifest.Sealed {
		return nil
	}
	for len(list) > 0 && !r.IsReduce(list[0].Index) {
		n := 1
		for n < len(list) && list[n].Index == list[0].Index+n && !r.IsReduce(list[n].Index) {
			n++
		}
		first := list[0].Index
		err := a.Server.Shards(ctx, r, first, n, 0, func(read outputs.ShardInfo) error {
			p := &list[read.Partition-first]
			p.Row = r.Job.Split.NameValues(read.Key)
			p.Name = r.Job.Split.Identify(p.Row).Name()
			for i := 0; batches && i < len(read.Batch); i++ {
				p.Batch = append(p.Batch, r.Job.Split.NameValues(read.Batch[i].Key))
			}
			return nil
		})
		if err != nil {
			return err
		}
		list = list[n:]
	}
	return nil
}
