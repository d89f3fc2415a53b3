package parquet

import (
	"context"
	"encoding/binary"
	"errors"
	"math"

	"github.com/apache/thrift/lib/go/thrift"
)

// IDs of the fields in parquet.thrift that a piece changes or that rule pieces out.
const (
	fileRows, fileRowGroups, fileKeyValues, fileEncryption = 3, 4, 5, 8

	entryKey, entryValue = 1, 2

	groupColumns, groupRows, groupOffset, groupOrdinal = 1, 3, 5, 7

	chunkPath, chunkOffset, chunkMetadata                                              = 1, 2, 3
	chunkOffsetIndex, chunkOffsetIndexLength, chunkColumnIndex, chunkColumnIndexLength = 4, 5, 6, 7

	columnSize, columnDataPage, columnIndexPage, columnDictionaryPage = 7, 9, 10, 11
	columnBloomFilter, columnBloomFilterLength                        = 14, 15
)

// emptyList is a list without structs in the compact encoding.
const emptyList = 0x0c

// extent is a range of a file.
type extent struct{ from, to int64 }

func (e extent) size() int64 { return e.to - e.from }

// rowGroup describes a row group of the original file.
type rowGroup struct {
	rows  int64
	pages extent // of all columns; empty if it has no rows
}

// rowGroup copies the metadata of a row group whose pages begin at start in the piece, and move by shift. Page indexes and Bloom
// filters are left out: they are optional, and stored elsewhere in the file.
func (t *transcoder) rowGroup(start, shift int64) rowGroup {
	g := rowGroup{pages: extent{from: math.MaxInt64}}
	located := true
	t.eachField(func(f field) {
		switch f.id {
		case groupColumns:
			t.eachStruct(f, func() {
				e := t.columnChunk(shift)
				located = located && e.size() > 0
				g.pages = extent{min(g.pages.from, e.from), max(g.pages.to, e.to)}
			})
		case groupRows:
			t.integer(f, func(n int64) int64 { g.rows = n; return n })
		case groupOffset:
			t.integer(f, func(int64) int64 { return start })
		case groupOrdinal:
			t.drop(f)
		default:
			t.keep(f)
		}
	})
	if g.rows == 0 {
		return rowGroup{}
	}
	if g.rows < 0 || !located || g.pages.size() <= 0 {
		t.ok(errors.New("a row group has no pages"))
	}
	return g
}

// columnChunk copies the metadata of a column chunk, and returns where its pages are.
func (t *transcoder) columnChunk(shift int64) (pages extent) {
	t.eachField(func(f field) {
		switch f.id {
		case chunkPath:
			from := t.offset()
			t.drop(f)
			if t.offset() > from+1 { // not the empty string
				t.ok(errExternal)
			}
		case chunkOffset: // deprecated, but required
			t.integer(f, func(int64) int64 { return 0 })
		case chunkMetadata:
			if t.begin(f, thrift.STRUCT) {
				pages = t.columnMetadata(shift)
			}
		case chunkOffsetIndex, chunkOffsetIndexLength, chunkColumnIndex, chunkColumnIndexLength:
			t.drop(f)
		default:
			t.keep(f)
		}
	})
	return pages
}

func (t *transcoder) columnMetadata(shift int64) extent {
	first, size := int64(math.MaxInt64), int64(0)
	t.eachField(func(f field) {
		switch f.id {
		case columnSize:
			t.integer(f, func(n int64) int64 { size = n; return n })
		case columnDataPage, columnDictionaryPage:
			t.integer(f, func(offset int64) int64 {
				if offset < int64(len(magic)) { // some writers store 0 for no page
					return offset
				}
				first = min(first, offset)
				return offset + shift
			})
		case columnIndexPage, columnBloomFilter, columnBloomFilterLength:
			t.drop(f)
		default:
			t.keep(f)
		}
	})
	if size <= 0 || size > math.MaxInt64-first {
		return extent{}
	}
	return extent{first, first + size}
}

// layout is the content of a piece: the magic, ranges of the original file, and a footer.
type layout struct {
	pages  []extent
	footer []byte // with its length and the magic
}

func (l *layout) size() int64 {
	n := int64(len(magic) + len(l.footer))
	for _, e := range l.pages {
		n += e.size()
	}
	return n
}

// newLayout returns the piece with the row groups whose metadata is in groups. skeleton is the original footer with an empty list of
// row groups, and firstRow is where the piece begins in the file.
func newLayout(ctx context.Context, skeleton, groups []byte, firstRow int64) (layout, error) {
	var l layout
	var rows int64
	scan, rewrite := newTranscoder(ctx, groups), newTranscoder(ctx, groups)
	for start := int64(len(magic)); scan.src.Len() > 0; {
		g, before := scan.rowGroup(0, 0), rewrite.dst.Len()
		scan.dst.Reset()
		if scan.err != nil {
			return layout{}, scan.err
		}
		rewrite.rowGroup(start, start-g.pages.from)
		if g.rows == 0 {
			rewrite.dst.Truncate(before)
			continue
		}
		l.pages, rows, start = append(l.pages, g.pages), rows+g.rows, start+g.pages.size()
	}
	skeleton, err := sliceIndex(ctx, skeleton, rowSpan{first: firstRow, count: rows})
	if err != nil {
		return layout{}, err
	}
	t := newTranscoder(ctx, skeleton)
	t.eachField(func(f field) {
		switch f.id {
		case fileRows:
			t.integer(f, func(int64) int64 { return rows })
		case fileRowGroups:
			t.begin(f, thrift.LIST)
			t.drop(f)
			t.ok(t.out.WriteListBegin(ctx, thrift.STRUCT, len(l.pages)))
			t.dst.Buffer.Write(rewrite.dst.Bytes())
		default:
			t.keep(f)
		}
	})
	l.footer = append(binary.LittleEndian.AppendUint32(t.dst.Bytes(), uint32(t.dst.Len())), magic...)
	return l, errors.Join(rewrite.err, t.err)
}
