package outputs

import (
	"context"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Chunks reads the chunks of manifests.
type Chunks interface {
	Chunk(r *state.Run, seq int) ([]byte, error)
}

// ShardInfo lists the data that a partition reads: its first atoms, and their total number.
type ShardInfo struct {
	Partition int
	Key       string
	Atoms     []sheaf.Atom
	Total     int
	Bytes     int64 // of all atoms; 0 without a split
}

// ScanShards calls yield for each of the run's partitions first to first+count-1, in order, with at most maxAtoms of its
// atoms. It holds the chunks of these partitions in memory.
func ScanShards(ctx context.Context, chunks Chunks, r *state.Run, first, count, maxAtoms int, yield func(ShardInfo) error) error {
	if !r.Job.Splits() || len(r.Job.Inputs) == 0 && r.Job.Split.Columns() == nil {
		atoms := shardAtoms(shard.Whole(r.Job.Inputs))
		for i := range count {
			if err := yield(ShardInfo{Partition: first + i, Atoms: atoms[:min(len(atoms), maxAtoms)], Total: len(atoms)}); err != nil {
				return err
			}
		}
		return nil
	}
	if end := first + count; !r.Manifest.Sealed || first < 0 || count < 1 || end > int(r.Manifest.Partitions) {
		return sheaf.Internal.Errorf("the manifest of run %s has %d partitions, and %d+%d were requested",
			r.ID, r.Manifest.Partitions, first, count)
	}
	index := r.Manifest.Chunks
	from, to := shard.SelectFunc(len(index), func(i int) shard.Extent {
		return shard.Extent{First: int(index[i].First), Count: int(index[i].Count)}
	}, first, count)
	data := make([][]byte, 0, to-from)
	for seq := from; seq < to; seq++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		b, err := chunks.Chunk(r, seq)
		if err != nil {
			return err
		}
		data = append(data, b)
	}
	return shard.Scan(data, first, count, func(v *shard.View) error {
		read := ShardInfo{Partition: v.Index, Key: v.Key, Total: len(v.Atoms), Bytes: v.Bytes}
		if len(r.Job.Inputs) == 0 {
			read.Total = 0
			return yield(read)
		}
		for i := range v.Atoms[:min(len(v.Atoms), maxAtoms)] {
			a := &v.Atoms[i]
			read.Atoms = append(read.Atoms, sheaf.Atom{Path: a.Path, Input: a.Input, Size: a.Size, Dir: a.Dir, Identity: a.Identity()})
		}
		return yield(read)
	})
}

func shardAtoms(s sheaf.Shard) []sheaf.Atom {
	var all []sheaf.Atom
	for _, a := range s.Atoms() {
		all = append(all, *a)
	}
	return all
}
