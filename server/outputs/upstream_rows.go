package outputs

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// rowsPerScan bounds the chunks of a manifest that are in memory at a time.
const rowsPerScan = 1 << 16

// UpstreamRows returns the chunks of a table with a row for each partition of a run, for a job that has the same partitions and
// these columns.
func UpstreamRows(ctx context.Context, chunks Chunks, up *state.Run, columns []string) (table []shard.Chunk, err error) {
	if up == nil || up.Partitions == nil {
		return nil, sheaf.Unavailable.New("the upstream run has no partitions")
	}
	known := up.Job.Split.Columns()
	if known == nil {
		known = []string{sheaf.ItemColumn}
	}
	var positions []int
	for _, name := range columns {
		if positions = append(positions, slices.Index(known, name)); !slices.Contains(known, name) {
			return nil, sheaf.Invalid.Errorf("run %s has no column %q", up.ID, name).WithField("split.from").
				WithHint("submit the file with all stages")
		}
	}
	w := shard.NewWriter(func(c shard.Chunk) error {
		table = append(table, c)
		return nil
	})
	row, placeholder := make([]string, len(columns)), []shard.Atom{{Path: "/", Dir: true, Tag: shard.EmptyIdentity}}
	for first := 0; first < up.Partitions.Len(); first += rowsPerScan {
		err := ScanShards(ctx, chunks, up, first, min(rowsPerScan, up.Partitions.Len()-first), 1, func(s ShardInfo) error {
			values := rowValues(up.Job, s)
			for i, position := range positions {
				row[i] = values[position]
			}
			return w.Add(&shard.View{Index: s.Partition, Key: sheaf.RowKey(row), Atoms: placeholder})
		})
		if err != nil {
			return nil, err
		}
	}
	_, _, err = w.Close()
	return table, err
}

// rowValues returns the row of a partition, or else its [sheaf.ItemColumn].
func rowValues(job *sheaf.Job, s ShardInfo) []string {
	switch {
	case job.Split.HasRows():
		return sheaf.RowValues(s.Key)
	case s.Key != "":
		return []string{s.Key}
	case job.Split == nil || len(s.Atoms) == 0:
		return []string{strconv.Itoa(s.Partition)}
	}
	a := s.Atoms[0]
	if i := slices.IndexFunc(job.Inputs, func(in sheaf.Input) bool { return in.Name == a.Input }); i >= 0 && a.Path != job.Inputs[i].Mount {
		return []string{strings.TrimPrefix(a.Path, job.Inputs[i].Mount+"/")}
	}
	return []string{strings.TrimPrefix(a.Path, "/")}
}
