// Package parquet cuts a Parquet file between its row groups. Each piece is a valid Parquet file: the pages of its row groups,
// copied byte for byte, and the original footer without the other row groups. No page is decoded, so every codec and type works.
//
// [Cut] reads the footer once. [Write] reads only the parts of it that its piece needs, so the total cost is linear.
package parquet

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	magic, encryptedMagic = "PAR1", "PARE"
	// tailSize is the size of the footer's length and the magic, which end a file.
	tailSize = 8
	// maxFooter is the largest footer in bytes: it is held in memory. It fits some 2 million column chunks.
	maxFooter = 256 << 20
)

var (
	errEncrypted = sheaf.Invalid.New("it is an encrypted Parquet file").WithField("split.records").
			WithHint("decrypt it, or leave records out, so that each file is read whole")
	errExternal = sheaf.Invalid.New("its row groups are stored in other files").WithField("split.records").
			WithHint("match only the data files with the glob, as in /**/*.parquet")
)

// File is a Parquet file.
type File struct {
	io.ReaderAt
	Size int64
	// Copy copies a range of the file to w.
	Copy func(w io.Writer, offset, length int64) error
}

// corruptError describes an error in the footer.
func corruptError(err error) error {
	if errors.Is(err, errEncrypted) || errors.Is(err, errExternal) {
		return err
	}
	return sheaf.Invalid.Errorf("its Parquet footer is corrupt: %v", err).WithField("split.records").
		WithHint("write the file again, or exclude it with the glob")
}

func (f File) read(e extent) ([]byte, error) {
	b := make([]byte, e.size())
	if len(b) == 0 {
		return b, nil
	}
	if n, err := f.ReadAt(b, e.from); n < len(b) {
		return nil, fmt.Errorf("read the footer at byte %d: %w", e.from+int64(n), err)
	}
	return b, nil
}

// locateFooter returns where the footer is.
func (f File) locateFooter() (extent, error) {
	end := f.Size - tailSize
	tail, err := f.read(extent{max(end, 0), f.Size})
	switch {
	case err != nil:
		return extent{}, err
	case end > 0 && string(tail[4:]) == encryptedMagic:
		return extent{}, errEncrypted
	case end <= 0 || string(tail[4:]) != magic:
		return extent{}, sheaf.Invalid.New("it is not a Parquet file, or it is truncated").WithField("split.records").
			WithHint("match only complete Parquet files with the glob, as in /**/*.parquet")
	}
	switch n := int64(binary.LittleEndian.Uint32(tail)); {
	case n > end-int64(len(magic)):
		return extent{}, corruptError(errors.New("it is longer than the file"))
	case n > maxFooter:
		return extent{}, sheaf.TooLarge.New("its Parquet footer is too large").WithField("split.records").
			WithLimitf("%d MiB", maxFooter>>20).WithHint("write the file with larger row groups, or as several files")
	default:
		return extent{end - n, end}, nil
	}
}

// groupEntry is a row group in the footer's list.
type groupEntry struct {
	rowGroup
	metadata extent // in the footer
}

// parseFooter returns the row groups of a footer and the extent of their list in it. Pages must end before pagesEnd.
func parseFooter(ctx context.Context, footer []byte, pagesEnd int64) (groups []groupEntry, list extent, err error) {
	t := newTranscoder(ctx, footer)
	var rows, wantRows, pageBytes int64
	t.eachField(func(f field) {
		switch f.id {
		case fileRows:
			t.integer(f, func(n int64) int64 { wantRows = n; return n })
		case fileRowGroups:
			if list.to > 0 {
				t.ok(errors.New("it has two lists of row groups"))
			}
			list.from = t.offset()
			t.eachStruct(f, func() {
				from := t.offset()
				g := t.rowGroup(0, 0)
				t.dst.Reset()
				if g.rows == 0 || t.err != nil {
					return
				}
				rows, pageBytes = rows+g.rows, pageBytes+g.pages.size()
				if g.pages.to > pagesEnd || pageBytes > pagesEnd {
					t.ok(errors.New("its row groups do not fit into the file"))
				}
				groups = append(groups, groupEntry{g, extent{from, t.offset()}})
			})
			list.to = t.offset()
		case fileEncryption:
			t.ok(errEncrypted)
		default:
			t.drop(f)
		}
	})
	if list.to == 0 {
		t.ok(errors.New("it has no list of row groups"))
	}
	if rows < wantRows {
		t.ok(fmt.Errorf("it states %d rows, but its row groups have %d", wantRows, rows))
	}
	return groups, list, t.err
}

// Cut passes the pieces of a file to yield, without their File and Identity. Each has as many row groups as fit into maxBytes; a larger
// row group is a piece of its own. With digests it reads the whole file.
func Cut(ctx context.Context, f File, maxBytes int64, digests bool, yield func(*sheaf.Piece) error) error {
	at, err := f.locateFooter()
	if err != nil {
		return err
	}
	footer, err := f.read(at)
	if err != nil {
		return err
	}
	groups, list, err := parseFooter(ctx, footer, at.from)
	if err != nil {
		return corruptError(err)
	}
	skeleton := slices.Concat(footer[:list.from], []byte{emptyList}, footer[list.to:])
	emptyFooter, err := sliceIndex(ctx, skeleton, rowSpan{})
	if err != nil {
		return corruptError(err)
	}
	for row := int64(0); ctx.Err() == nil; {
		p := sheaf.Piece{RowGroups: sheaf.RowGroups{FirstRow: row, ListFrom: at.from + list.from, ListTo: at.from + list.to}}
		metadata := extent{list.to, list.to}
		size := int64(len(magic)+len(emptyFooter)+tailSize) + binary.MaxVarintLen32 // the list's length grows
		for ; len(groups) > 0; groups = groups[1:] {
			g := groups[0]
			size += g.pages.size() + g.metadata.size()
			if p.RowGroups.Rows == 0 {
				p.Offset, metadata.from = g.pages.from, g.metadata.from
			} else if size > maxBytes {
				break
			}
			metadata.to = g.metadata.to
			p.RowGroups.Rows += g.rows
		}
		l, err := newLayout(ctx, skeleton, footer[metadata.from:metadata.to], row)
		if err != nil {
			return corruptError(err)
		}
		p.From, p.To, p.Length = at.from+metadata.from, at.from+metadata.to, l.size()
		if digests {
			sum := sha256.New()
			if err := l.write(sum, f); err != nil {
				return err
			}
			p.SHA256 = hex.EncodeToString(sum.Sum(nil))
		}
		if err := yield(&p); err != nil || len(groups) == 0 {
			return err
		}
		row += p.RowGroups.Rows
	}
	return ctx.Err()
}

// Write writes a piece that [Cut] found in the file.
func Write(ctx context.Context, w io.Writer, f File, p *sheaf.Piece) error {
	at, err := f.locateFooter()
	if err != nil {
		return err
	}
	list := extent{p.RowGroups.ListFrom, p.RowGroups.ListTo}
	if !slices.IsSorted([]int64{at.from, list.from, p.From, p.To, list.to, at.to}) {
		return corruptError(errors.New("it does not contain the piece"))
	}
	var parts [3][]byte
	for i, e := range []extent{{at.from, list.from}, {p.From, p.To}, {list.to, at.to}} {
		if parts[i], err = f.read(e); err != nil {
			return err
		}
	}
	l, err := newLayout(ctx, slices.Concat(parts[0], []byte{emptyList}, parts[2]), parts[1], p.RowGroups.FirstRow)
	if err != nil {
		return corruptError(err)
	}
	return l.write(w, f)
}

func (l *layout) write(w io.Writer, f File) error {
	if _, err := io.WriteString(w, magic); err != nil {
		return err
	}
	for rest := l.pages; len(rest) > 0; {
		e := rest[0]
		for rest = rest[1:]; len(rest) > 0 && rest[0].from == e.to; rest = rest[1:] { // one request for adjacent row groups
			e.to = rest[0].to
		}
		if err := f.Copy(w, e.from, e.size()); err != nil {
			return err
		}
	}
	_, err := w.Write(l.footer)
	return err
}
