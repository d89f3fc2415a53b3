package download

import (
	"context"
	"io"
	"iter"
	"net/url"
	"strconv"

	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"github.com/klauspost/compress/s2"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/internal/resulttable"
	"github.com/sheaf-run/agent/sheaf"
)

// table collects the last line of each partition's stdout, and then writes results.csv: its header needs the keys of all lines.
type table struct {
	*resulttable.Table
	lines  bytes.Buffer // compressed: for each partition that has printed something, its number, a space, and that line
	packer *s2.Writer
}

// newTable prepares the table of results of a run. It returns nil if the run has neither rows nor a sweep.
func newTable(ctx context.Context, c *api.Client, run *api.Run, partitions sheaf.Ranges) *table {
	columns := run.Job.Split.Columns()
	if columns == nil {
		return nil
	}
	t := &table{Table: resulttable.New(columns, listPartitions(ctx, c, run.ID, partitions, run.Job.Split))}
	t.Keys.KeepsLines = true // scripts parse them
	t.packer = s2.NewWriter(&t.lines, s2.WriterConcurrency(1), s2.WriterBlockSize(64<<10))
	return t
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

// observe forwards the partitions, and keeps the last line of each once its stdout was read.
func (t *table) observe(all iter.Seq2[result.Partition, error]) iter.Seq2[result.Partition, error] {
	return func(yield func(result.Partition, error) bool) {
		for p, err := range all {
			last := &resulttable.LastLine{}
			if p.Stdout != nil {
				p.Stdout = io.TeeReader(p.Stdout, last)
			}
			if !yield(p, err) || err != nil {
				return
			}
			if line := last.String(); line != "" {
				t.Keys.Add(line)
				fmt.Fprintln(t.packer, p.Index, line)
			}
		}
	}
}

// read observes partitions whose logs nobody else reads.
func (t *table) read(all iter.Seq2[result.Partition, error]) error {
	for p, err := range t.observe(all) {
		if err == nil {
			_, err = io.Copy(io.Discard, p.Stdout)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// write writes the table, after all partitions were observed.
func (t *table) write(w io.Writer) error {
	if err := cmp.Or(t.packer.Close(), t.Begin(w)); err != nil {
		return err
	}
	lines := bufio.NewScanner(s2.NewReader(&t.lines))
	for lines.Scan() {
		number, line, _ := strings.Cut(lines.Text(), " ")
		index, _ := strconv.Atoi(number) // observe has written it
		if err := t.WriteUpTo(index, line); err != nil {
			return err
		}
	}
	return cmp.Or(lines.Err(), t.End())
}
