package download

import (
	"context"
	"io"
	"iter"
	"net/url"
	"strconv"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/internal/resulttable"
	"github.com/sheaf-run/agent/sheaf"
)

// newTable prepares the table of results of a run. It returns nil if the run has neither rows nor a sweep.
func newTable(ctx context.Context, c *api.Client, run *api.Run, partitions sheaf.Ranges) *resulttable.Table {
	columns := run.Job.Split.Columns()
	if columns == nil {
		return nil
	}
	return resulttable.New(columns, listPartitions(ctx, c, run.ID, partitions, run.Job.Split))
}

// listPartitions returns the partitions of a run, in order.
func listPartitions(ctx context.Context, c *api.Client, run sheaf.RunID, partitions sheaf.Ranges,
	split *sheaf.Split) iter.Seq2[sheaf.Partition, error] {
	return func(yield func(sheaf.Partition, error) bool) {
		q := url.Values{"per_page": {strconv.Itoa(resulttable.PageSize(split))}}
		if split.Batched() {
			q.Set("batch", "true")
		}
		if partitions != nil {
			q.Set("partitions", partitions.String())
		}
		for {
			page, meta, err := c.Partitions(ctx, string(run), api.Read{Params: q})
			if err != nil {
				yield(sheaf.Partition{}, err)
				return
			}
			for _, p := range page {
				if !yield(p, nil) {
					return
				}
			}
			if meta.NextToken == "" {
				return
			}
			q.Set("next_token", meta.NextToken)
		}
	}
}

// observe forwards the partitions, and writes a row for each once its stdout was read.
func observe(t *resulttable.Table, all iter.Seq2[result.Partition, error]) iter.Seq2[result.Partition, error] {
	return func(yield func(result.Partition, error) bool) {
		for p, err := range all {
			last := &resulttable.LastLine{}
			if p.Stdout != nil {
				p.Stdout = io.TeeReader(p.Stdout, last)
			}
			if !yield(p, err) {
				return
			}
			if err == nil {
				err = t.WriteUpTo(p.Index, last.String())
			}
			if err != nil {
				yield(result.Partition{}, err)
				return
			}
		}
	}
}
