package download

import (
	"context"
	"errors"
	"io"
	"iter"
	"net/url"
	"strconv"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/resulttable"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/sheaf"
)

// pageSize is the number of partitions per request. batchPageSize is lower, because a batch may have megabytes of rows.
const pageSize, batchPageSize = "1000", "50"

// tableWriter writes the table of results while the logs of the partitions are downloaded, in their order.
type tableWriter struct {
	header  []string
	rows    *resulttable.Writer
	next    func() (sheaf.Partition, error, bool)
	stop    func()
	pending *sheaf.Partition // the next partition to write
}

// newTable prepares the table of results of a run. It returns nil if the run has neither rows nor a sweep.
func newTable(ctx context.Context, c *api.Client, run sheaf.RunID, partitions sheaf.Ranges) (*tableWriter, error) {
	details, _, err := c.Run(ctx, string(run), api.Read{})
	if err != nil {
		return nil, err
	}
	columns := details.Job.Split.Columns()
	if columns == nil {
		return nil, nil
	}
	t := &tableWriter{}
	t.next, t.stop = iter.Pull2(listPartitions(ctx, c, run, partitions, details.Job.Split.Batched()))
	t.header = resulttable.Header(columns, nil)
	return t, nil
}

// Begin implements result.Table.
func (t *tableWriter) Begin(w io.Writer) error {
	t.rows = resulttable.NewWriter(w)
	return t.rows.Write(t.header)
}

// listPartitions returns the partitions of a run, in order.
func listPartitions(ctx context.Context, c *api.Client, run sheaf.RunID, partitions sheaf.Ranges,
	batched bool) iter.Seq2[sheaf.Partition, error] {
	return func(yield func(sheaf.Partition, error) bool) {
		q := url.Values{"per_page": {pageSize}}
		if batched {
			q = url.Values{"per_page": {batchPageSize}, "batch": {"true"}}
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
func (t *tableWriter) observe(all iter.Seq2[result.Partition, error]) iter.Seq2[result.Partition, error] {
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
				err = t.writeUpTo(p.Index, last.String())
			}
			if err != nil {
				yield(result.Partition{}, err)
				return
			}
		}
	}
}

// writeUpTo writes the rows up to a partition. The partitions before it have printed nothing.
func (t *tableWriter) writeUpTo(index int, lastLine string) error {
	for {
		if t.pending == nil {
			p, err, ok := t.next()
			if err != nil || !ok {
				return err
			}
			t.pending = &p
		}
		if t.pending.Index > index {
			return nil
		}
		p, line := t.pending, ""
		t.pending = nil
		if p.Index == index {
			line = lastLine
		}
		if err := t.writePartition(p, line); err != nil {
			return err
		}
	}
}

func (t *tableWriter) writePartition(p *sheaf.Partition, lastLine string) error {
	code := ""
	if p.ExitCode != nil {
		code = strconv.Itoa(*p.ExitCode)
	}
	rows := p.Batch
	if len(rows) == 0 {
		rows = []sheaf.NamedValues{p.Row}
	}
	for _, row := range rows {
		var cells []string
		for _, v := range row {
			cells = append(cells, v.Value)
		}
		if err := t.rows.Write(append(cells, p.State.String(), code, lastLine)); err != nil {
			return err
		}
	}
	return nil
}

// End writes the rows that are left.
func (t *tableWriter) End() error {
	return errors.Join(t.writeUpTo(sheaf.MaxPartitions, ""), t.rows.Flush())
}
