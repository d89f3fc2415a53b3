package parquet

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/apache/thrift/lib/go/thrift"
)

// pandas stores a RangeIndex not as a column, but as three numbers in the file's metadata. pyarrow ignores a range that has another
// length than the file, and numbers the rows from 0. So each piece must state the range of its own rows.

const (
	pandasKey = "pandas"
	// maxIntegerWidth is the length of the longest int64 in decimal.
	maxIntegerWidth = 20
)

// rowSpan is the rows of a piece among those of its file.
type rowSpan struct{ first, count, total int64 }

// rangeIndex is an element of index_columns in the metadata of pandas.
type rangeIndex struct {
	Kind  string          `json:"kind"`
	Name  json.RawMessage `json:"name"`
	Start int64           `json:"start"`
	Stop  int64           `json:"stop"`
	Step  int64           `json:"step"`
}

func (r rangeIndex) length() uint64 {
	switch {
	case r.Step > 0 && r.Start < r.Stop:
		return (uint64(r.Stop-r.Start)-1)/uint64(r.Step) + 1
	case r.Step < 0 && r.Start > r.Stop:
		return (uint64(r.Start-r.Stop)-1)/uint64(-r.Step) + 1
	}
	return 0
}

// slice returns the labels that the rows have when the whole file is read.
func (r rangeIndex) slice(rows rowSpan) rangeIndex {
	if r.length() != uint64(rows.total) { // as in a file that was written in batches
		r = rangeIndex{Kind: r.Kind, Stop: rows.total, Step: 1}
	}
	r.Start += rows.first * r.Step
	if rows.first+rows.count < rows.total { // a step beyond the last row could overflow
		r.Stop = r.Start + rows.count*r.Step
	}
	return r
}

// encode returns JSON whose length does not depend on Start and Stop.
func (r rangeIndex) encode() []byte {
	data, _ := json.Marshal(r) // Name was decoded from JSON
	padding := 2*maxIntegerWidth - len(fmt.Sprintf("%d%d", r.Start, r.Stop))
	return append(data, bytes.Repeat([]byte(" "), padding)...)
}

// slicePandas returns the metadata of pandas for some rows. Metadata without a RangeIndex is returned as it is.
func slicePandas(metadata []byte, rows rowSpan) []byte {
	// The fields after index_columns are not decoded: they may contain NaN, which only Python accepts.
	d := json.NewDecoder(bytes.NewReader(metadata))
	_, err := d.Token()
	for err == nil && d.More() {
		key, _ := d.Token() // the next call fails too
		if key == "index_columns" {
			_, err = d.Token()
			break
		}
		err = d.Decode(new(json.RawMessage))
	}
	// pandas describes only a sole index as a range.
	var element json.RawMessage
	if err != nil || d.Decode(&element) != nil {
		return metadata
	}
	var index rangeIndex
	if json.Unmarshal(element, &index) != nil || index.Kind != "range" {
		return metadata
	}
	end := int(d.InputOffset())
	return slices.Concat(metadata[:end-len(element)], index.slice(rows).encode(), metadata[end:])
}

// sliceIndex returns a footer whose RangeIndex is that of some rows. Its length is the same for all rows of a file.
func sliceIndex(ctx context.Context, footer []byte, rows rowSpan) ([]byte, error) {
	t := newTranscoder(ctx, footer)
	t.eachField(func(f field) {
		switch f.id {
		case fileRows:
			t.integer(f, func(n int64) int64 { rows.total = n; return n })
		case fileKeyValues:
			t.eachStruct(f, func() { t.keyValue(rows) })
		default:
			t.keep(f)
		}
	})
	return t.dst.Bytes(), t.err
}

// keyValue copies an entry of the file's metadata.
func (t *transcoder) keyValue(rows rowSpan) {
	var key string
	t.eachField(func(f field) {
		switch {
		case f.kind != thrift.STRING:
			t.keep(f)
		case f.id == entryKey:
			t.binary(f, func(b []byte) []byte { key = string(b); return b })
		case f.id == entryValue && key == pandasKey:
			t.binary(f, func(b []byte) []byte { return slicePandas(b, rows) })
		case f.id == entryValue && key == arrowSchemaKey:
			t.binary(f, func(b []byte) []byte { return sliceArrowSchema(b, rows) })
		default:
			t.keep(f)
		}
	})
}
