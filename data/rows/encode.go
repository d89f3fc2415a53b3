// Package rows handles tables with a row for each partition of a run. It reads them as spreadsheets and programs save
// them, encodes them in chunks for the servers' log, and derives the rows of a stage from those upstream.
package rows

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// Encoded is a table in chunks. The chunks are those of a shard manifest with a shard for each row, whose key is the
// row.
type Encoded struct {
	Chunks  []shard.Chunk
	Columns int
	Count   int
	Digest  string // of the rows, however they are divided among chunks
}

// Encoder encodes a table row by row. It holds the compressed chunks in memory.
type Encoder struct {
	out    Encoded
	writer *shard.Writer
	sum    hash.Hash
	view   shard.View
	line   []byte
}

// NewEncoder returns an encoder for a table with that many columns. 0 takes the number of the first row.
func NewEncoder(columns int) *Encoder {
	e := &Encoder{out: Encoded{Columns: columns}, sum: sha256.New()}
	e.writer = shard.NewWriter(func(c shard.Chunk) error {
		e.out.Chunks = append(e.out.Chunks, c)
		return nil
	})
	e.view.Atoms = []shard.Atom{{Path: "/", Dir: true, Tag: shard.EmptyIdentity}} // a shard needs an atom
	return e
}

// Add encodes the next row.
func (e *Encoder) Add(row []string) error {
	if e.out.Columns == 0 {
		e.out.Columns = len(row)
	}
	n := e.out.Count + 1
	field := fmt.Sprintf("split.rows.values[%d]", e.out.Count)
	switch {
	case len(row) == 0 || len(row) != e.out.Columns:
		return sheaf.Invalid.Errorf("row %d has %d values, and the table has %d columns", n, len(row), e.out.Columns).WithField(field).
			WithHint("give each row a value for every column")
	case n > sheaf.MaxPartitions:
		return sheaf.TooLarge.New("the table has more rows than a run may have partitions").WithField("split.rows").
			WithLimitf("%d rows", sheaf.MaxPartitions).WithHint("divide them among several runs")
	}
	e.line = sheaf.AppendRowKey(e.line[:0], row)
	if len(e.line) > sheaf.MaxRowKey {
		return sheaf.TooLarge.Errorf("row %d is %d bytes long", n, len(e.line)).WithField(field).WithLimitf("%d bytes", sheaf.MaxRowKey).
			WithHint("put long values into files, and their names into the table")
	}
	e.view.Index, e.view.Key = e.out.Count, string(e.line)
	if err := e.writer.Add(&e.view); err != nil {
		return err
	}
	_, _ = e.sum.Write(append(e.line, '\n'))
	e.out.Count++
	return nil
}

// Close returns the encoded table.
func (e *Encoder) Close() (*Encoded, error) {
	if _, _, err := e.writer.Close(); err != nil {
		return nil, err
	}
	e.out.Digest = hex.EncodeToString(e.sum.Sum(nil))
	return &e.out, nil
}

// Encode encodes the values of a table.
func Encode(t *sheaf.Rows) (*Encoded, error) {
	e := NewEncoder(len(t.Columns))
	for row := range t.All() {
		if err := e.Add(row); err != nil {
			return nil, err
		}
	}
	return e.Close()
}

// Checker passes the rows of chunks on, and compares them with the digest at the end.
type Checker struct {
	next int
	sum  hash.Hash
	line []byte
}

// NewChecker returns a checker that begins with the first row.
func NewChecker() *Checker { return &Checker{sum: sha256.New()} }

// Next returns the number of the next row, from 0.
func (c *Checker) Next() int { return c.next }

// Chunk is Chunks for a single chunk.
func (c *Checker) Chunk(data []byte, first, count int, yield func(Row) error) error {
	return c.Chunks([][]byte{data}, first, count, yield)
}

// Chunks passes the rows of consecutive chunks to yield. It skips rows that it has passed on before.
func (c *Checker) Chunks(data [][]byte, first, count int, yield func(Row) error) error {
	if first > c.next {
		return sheaf.Internal.Errorf("the table continues with row %d, and row %d is next", first, c.next)
	}
	if first+count <= c.next {
		return nil
	}
	return shard.Scan(data, c.next, first+count-c.next, func(v *shard.View) error {
		c.line = append(append(c.line[:0], v.Key...), '\n')
		_, _ = c.sum.Write(c.line)
		c.next++
		row := Row{Number: c.next, Values: sheaf.RowValues(v.Key)}
		if v.Atoms[0].Input != "" {
			row.Members = v.Atoms
		}
		return yield(row)
	})
}

// End returns an error unless these were all rows of the table, which may be nil.
func (c *Checker) End(t *sheaf.Rows) error {
	if t != nil && (c.next != t.Count || hex.EncodeToString(c.sum.Sum(nil)) != t.Digest) {
		return sheaf.Internal.Errorf("the %d stored rows are not the %d that were submitted", c.next, t.Count)
	}
	return nil
}
