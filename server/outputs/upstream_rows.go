package outputs

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// rowsPerScan bounds the chunks of a manifest that are in memory at a time.
const rowsPerScan = 1 << 16

// UpstreamRows returns the chunks of the table of a downstream job. In a linked job, the atoms of each row are its members. ids has a run
// for each of [sheaf.Job.FromInputs].
func UpstreamRows(ctx context.Context, chunks Chunks, snap *state.Snapshot, job *sheaf.Job,
	ids []sheaf.RunID) (table []shard.Chunk, err error) {
	upstream := snap.Upstream(ids, nil)
	if upstream == nil {
		return nil, sheaf.Unavailable.New("the upstream run has no partitions")
	}
	stages := make([]*rows.Stage, len(ids))
	for k, in := range job.FromInputs() {
		if same := slices.Index(ids, ids[k]); stages[same] != nil {
			stages[k] = stages[same]
		} else if job.IsLinked() || in.Name == job.Split.From.Inputs[0] {
			if stages[k], err = readStage(ctx, chunks, upstream.Runs[k]); err != nil {
				return nil, err
			}
		}
	}
	if slices.Contains(job.Split.GroupColumns(), sheaf.ItemColumn) {
		if err := checkItems(ctx, chunks, snap.Run(cmp.Or(upstream.Runs[0].Stage.First, ids[0]))); err != nil {
			return nil, err
		}
	}
	if job.Split.Glob != "" {
		stages[0].Listed = upstream.Listed
	}
	w := shard.NewWriter(func(c shard.Chunk) error {
		table = append(table, c)
		return nil
	})
	placeholder := []shard.Atom{{Path: "/", Dir: true, Tag: shard.EmptyIdentity}}
	err = rows.Derive(job, stages, func(row rows.Row) error {
		v := shard.View{Index: row.Number - 1, Key: sheaf.RowKey(row.Values), Atoms: row.Members}
		if len(v.Atoms) == 0 {
			v.Atoms = placeholder
		}
		return cmp.Or(ctx.Err(), w.Add(&v))
	})
	if err != nil {
		return nil, err
	}
	_, _, err = w.Close()
	return table, err
}

// checkItems rejects a first run of files in which two partitions have the same item, because a group would merge them. r may be nil.
func checkItems(ctx context.Context, chunks Chunks, r *state.Run) error {
	if r == nil || r.Partitions == nil || r.Job.Split.HasRows() {
		return nil
	}
	stage, err := readStage(ctx, chunks, r)
	if err != nil {
		return err
	}
	seen := make(map[string]int, len(stage.Rows))
	for p, item := range stage.Rows {
		if other, isKnown := seen[item]; isKnown {
			return sheaf.Invalid.Errorf("partitions %d and %d of job %q both have the item %q, so group_by cannot tell them apart",
				other, p, r.Job.Name, item).WithField("split.group_by").WithHint("split one input, or name the samples in a sheet")
		}
		seen[item] = p
	}
	return nil
}

// readStage reads the row of each partition of a run.
func readStage(ctx context.Context, chunks Chunks, r *state.Run) (*rows.Stage, error) {
	n := r.Partitions.Len()
	stage := &rows.Stage{Job: r.Job, Origin: string(r.PartitionsFrom()), Rows: make([]string, 0, n)}
	for first := 0; first < n; first += rowsPerScan {
		err := ScanShards(ctx, chunks, r, first, min(rowsPerScan, n-first), 1, func(s ShardInfo) error {
			if r.Job.Split.HasRows() && strings.Count(s.Key, "\t") != len(r.Job.Split.Columns())-1 {
				return sheaf.Internal.Errorf("partition %d of run %s does not have a value for each column", s.Partition, r.ID)
			}
			stage.Rows = append(stage.Rows, rowKey(r.Job, s))
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return stage, nil
}

// rowKey returns the key of the row of a partition, or else of its [sheaf.ItemColumn].
func rowKey(job *sheaf.Job, s ShardInfo) string {
	switch {
	case s.Batch != nil:
		return sheaf.RowKey(rows.MergeBatch(s.Batch))
	case job.Split.HasRows():
		return s.Key
	}
	return sheaf.RowKey([]string{item(job, s)})
}

// item returns the value of [sheaf.ItemColumn] for a partition of a job without rows.
func item(job *sheaf.Job, s ShardInfo) string {
	switch {
	case s.Key != "":
		return s.Key
	case job.Split == nil || len(s.Atoms) == 0:
		return strconv.Itoa(s.Partition)
	}
	a := s.Atoms[0]
	if i := slices.IndexFunc(job.Inputs, func(in sheaf.Input) bool { return in.Name == a.Input }); i >= 0 && a.Path != job.Inputs[i].Mount {
		return strings.TrimPrefix(a.Path, job.Inputs[i].Mount+"/")
	}
	return strings.TrimPrefix(a.Path, "/")
}
