package resulttable

import (
	"errors"
	"io"
	"iter"
	"strconv"

	"github.com/sheaf-run/agent/sheaf"
)

// PageSize returns how many partitions to read at a time for a table. A batch may have megabytes of rows.
func PageSize(split *sheaf.Split) int {
	if split.Batched() {
		return 50
	}
	return 1000
}

// Table writes the table of a run while the logs of its partitions are read, in their order.
type Table struct {
	// Keys get columns of their own. They are added before Begin.
	Keys Keys

	columns []string
	rows    *Writer
	next    func() (sheaf.Partition, error, bool)
	stop    func()
	pending *sheaf.Partition // the next partition to write
}

// New returns the table of partitions, which are in order and have their rows. Close must follow.
func New(columns []string, partitions iter.Seq2[sheaf.Partition, error]) *Table {
	t := &Table{columns: columns}
	t.next, t.stop = iter.Pull2(partitions)
	return t
}

// Close stops reading the partitions.
func (t *Table) Close() { t.stop() }

// Begin writes the header to w, which also gets the rows.
func (t *Table) Begin(w io.Writer) error {
	t.rows = NewWriter(w)
	return t.rows.Write(Header(t.columns, t.Keys.Names))
}

// WriteUpTo writes the rows up to a partition. The partitions before it have printed nothing.
func (t *Table) WriteUpTo(index int, lastLine string) error {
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

func (t *Table) writePartition(p *sheaf.Partition, lastLine string) error {
	code := ""
	if p.ExitCode != nil {
		code = strconv.Itoa(*p.ExitCode)
	}
	status := p.State.String()
	if p.Skipped {
		status = "skipped"
	}
	outcome := append([]string{status, code}, t.Keys.Cells(lastLine)...)
	rows := p.Batch
	if len(rows) == 0 {
		rows = []sheaf.NamedValues{p.Row}
	}
	for _, row := range rows {
		cells := make([]string, len(t.columns))
		for i, name := range t.columns {
			if len(row) > 0 && row[0].Name == name { // a group has no value for a column in which its rows differ
				cells[i], row = row[0].Value, row[1:]
			}
		}
		if err := t.rows.Write(append(cells, outcome...)); err != nil {
			return err
		}
	}
	return nil
}

// End writes the rows that are left.
func (t *Table) End() error {
	return errors.Join(t.WriteUpTo(sheaf.MaxPartitions, ""), t.rows.Flush())
}
