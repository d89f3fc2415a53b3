package pieces

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/data/records"
)

// Write writes the content of an item's piece.
func (s *Set) Write(ctx context.Context, w io.Writer, item int) error {
	f := s.file(item)
	in, err := f.open()
	if err != nil {
		return err
	}
	if err = records.Write(ctx, w, f.source(in), s.pieces[item]); err != nil {
		err = fmt.Errorf("write a piece of %q: %w", f.name, err)
	}
	return cmp.Or(f.release(in), err)
}

// Open returns what Write writes.
func (s *Set) Open(ctx context.Context, item int) io.ReadCloser {
	r, w := io.Pipe()
	go func() { w.CloseWithError(s.Write(ctx, w, item)) }()
	return r
}

// Size returns how many bytes Write writes. It has to read a piece of a Parquet file, which gets a footer of its own.
func (s *Set) Size(ctx context.Context, item int) (int64, error) {
	if p := s.pieces[item]; !p.IsParquet() {
		return p.Size(), nil
	}
	r := s.Open(ctx, item)
	defer func() { _ = r.Close() }() // it never fails
	return io.Copy(io.Discard, r)
}

// Dir returns the directory with the files of the pieces, or "" if they have none.
func (s *Set) Dir() string { return s.dir }
