package records

import (
	"cmp"
	"context"
	"errors"
	"io"
	"path"
	"strings"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/parquet"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// magicBytes is how much of a file identifies its compression.
	magicBytes = 4
	// maxSmallCuts is the maximum number of cuts to find one by one in pieces below smallPiece bytes. Each reads 64 KiB, so reading the
	// file once is faster.
	maxSmallCuts, smallPiece = 1024, 64 << 10
)

// Source is a file that can be read at any offset.
type Source struct {
	Name string
	Size int64
	io.ReaderAt
	Range func(from, to int64) io.ReadCloser            // for long sequential reads
	Copy  func(w io.Writer, offset, length int64) error // optional: faster than Range
}

func (s Source) copyRange(w io.Writer, offset, length int64) error {
	if s.Copy != nil {
		return s.Copy(w, offset, length)
	}
	in := s.Range(offset, offset+length)
	_, err := io.CopyN(w, in, length)
	return errors.Join(err, in.Close())
}

func (s Source) parquet() parquet.File {
	return parquet.File{ReaderAt: s, Size: s.Size, Copy: s.copyRange}
}

func (s Source) file() File {
	return File{Name: s.Name, Size: s.Size, Open: func() io.ReadCloser { return s.Range(0, s.Size) }}
}

// NeedsCut reports whether tasks get a file as pieces. Otherwise they get it as it is.
func (r *Rule) NeedsCut(name string, size int64) bool {
	return size > r.MaxBytes || r.Kind != sheaf.RecordsParquet && decompress.TrimSuffix(name) != name // a.parquet.gzip is not gzip
}

// Find returns the pieces of a file, without their File and Identity, and warnings about where its records end. It reads as little
// as the rule allows.
func Find(ctx context.Context, s Source, rule Rule) (pieces Pieces, warnings []string, err error) {
	if rule.Kind == sheaf.RecordsParquet {
		pieces, err = Collect(rule, func(yield func(*sheaf.Piece) error) error {
			return parquet.Cut(ctx, s.parquet(), rule.MaxBytes, rule.Digests, yield)
		})
		return pieces, nil, err
	}
	lines := rule.Kind == sheaf.RecordsLines || rule.Kind == sheaf.RecordsJSONL
	dense := rule.MaxBytes < smallPiece && s.Size/rule.MaxBytes > maxSmallCuts
	if lines && !dense && !rule.Digests && decompress.TrimSuffix(s.Name) == s.Name {
		pieces, err = findBySeeking(ctx, s, rule)
		if !errors.Is(err, ErrIrregular) {
			return pieces, nil, err
		}
	}
	return Cut(ctx, s.file(), rule)
}

// findBySeeking finds the pieces of a file of lines without reading all of it, if it is not compressed.
func findBySeeking(ctx context.Context, s Source, rule Rule) (Pieces, error) {
	head := make([]byte, magicBytes)
	if _, err := s.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return Pieces{}, err
	}
	if decompress.Detect(head) != "" {
		return Pieces{}, ErrIrregular
	}
	return Collect(rule, func(yield func(*sheaf.Piece) error) error {
		return Near(s, s.Size, rule, func(piece *sheaf.Piece) error { return cmp.Or(ctx.Err(), yield(piece)) })
	})
}

// PieceName returns the parts before and after the number in the path of a file's pieces.
func PieceName(file string) (stem, ext string) {
	file = decompress.TrimSuffix(file)
	ext = path.Ext(file)
	stem = file[:len(file)-len(ext)]
	if stem == "" || strings.HasSuffix(stem, "/") { // ".profile" has no extension
		return file, ""
	}
	return stem, ext
}
