package outputs

import (
	"context"
	"strconv"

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
	Batch     []sheaf.Datum // a datum for each row, if the job has batches of rows
	Atoms     []sheaf.Atom
	Total     int
	Bytes     int64 // of all atoms; 0 without a split
}

// ScanShards calls yield for each of the run's partitions first to first+count-1, in order, with at most maxAtoms of its
// atoms. It holds the chunks of these partitions in memory.
func ScanShards(ctx context.Context, chunks Chunks, r *state.Run, first, count, maxAtoms int, yield func(ShardInfo) error) error {
	if !hasShards(r.Job) {
		atoms := shardAtoms(shard.Whole(r.Job.Inputs))
		for i := range count {
			if err := yield(ShardInfo{Partition: first + i, Atoms: atoms[:min(len(atoms), maxAtoms)], Total: len(atoms)}); err != nil {
				return err
			}
		}
		return nil
	}
	data, err := ShardChunks(ctx, chunks, r, first, count)
	if err != nil {
		return err
	}
	hasRows := r.Job.Split.Columns() != nil
	return shard.Scan(data, first, count, func(v *shard.View) error {
		read := ShardInfo{Partition: v.Index, Key: v.Key, Bytes: v.Bytes}
		if hasRows && r.Job.Split.Batched() {
			read.Batch = v.Shard().Data
		}
		for i := range v.Atoms {
			a := &v.Atoms[i]
			if a.Input == "" && (hasRows || r.Job.Split == nil) { // a placeholder
				continue
			}
			read.Total++
			if read.Total <= maxAtoms {
				read.Atoms = append(read.Atoms, publicAtom(a))
			}
		}
		return yield(read)
	})
}

// publicAtom returns an atom for users. A member has the names that the task sees, and the number of its upstream partition.
func publicAtom(a *shard.Atom) sheaf.Atom {
	if m, ok := shard.ParseMember(a.Tag); ok {
		return sheaf.Atom{Path: a.Path + "/" + m.Prefix + "*", Input: a.Input, Dir: true,
			Identity: "partition:" + strconv.Itoa(m.Partition)}
	}
	return sheaf.Atom{Path: a.Path, Input: a.Input, Size: a.Size, Dir: a.Dir, Identity: a.Identity()}
}

func hasShards(job *sheaf.Job) bool {
	return job.Splits() && (len(job.Inputs) > 0 || job.Split.Columns() != nil)
}

// ShardChunks returns the chunks that contain the run's partitions first to first+count-1, or none if they have no shards.
func ShardChunks(ctx context.Context, chunks Chunks, r *state.Run, first, count int) ([][]byte, error) {
	if !hasShards(r.Job) {
		return nil, nil
	}
	if end := first + count; !r.Manifest.Sealed || first < 0 || count < 1 || end > int(r.Manifest.Partitions) {
		return nil, sheaf.Internal.Errorf("the manifest of run %s has %d partitions, and %d+%d were requested",
			r.ID, r.Manifest.Partitions, first, count)
	}
	index := r.Manifest.Chunks
	from, to := shard.SelectFunc(len(index), func(i int) shard.Extent {
		return shard.Extent{First: int(index[i].First), Count: int(index[i].Count)}
	}, first, count)
	data := make([][]byte, 0, to-from)
	for seq := from; seq < to; seq++ {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		b, err := chunks.Chunk(r, seq)
		if err != nil {
			return nil, err
		}
		data = append(data, b)
	}
	return data, nil
}

func shardAtoms(s sheaf.Shard) []sheaf.Atom {
	var all []sheaf.Atom
	for _, a := range s.Atoms() {
		all = append(all, *a)
	}
	return all
}
