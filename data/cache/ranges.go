package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

const (
	// minRangedBytes is the size above which a file is fetched in ranges of rangeBytes. One connection to a bucket is much slower than the
	// network.
	minRangedBytes = 16 << 20
	rangeBytes     = 8 << 20
	// maxSpareConnections is how many connections all files of the process may use besides their own.
	maxSpareConnections = 15
)

var spareConnections = make(chan struct{}, maxSpareConnections)

// sectioner is an open file whose ranges can be read concurrently. Reading one fails unless it is of the opened version.
type sectioner interface {
	Section(ctx context.Context, from, to int64) io.ReadCloser
	// IgnoresRanges reports whether a response had more than its section.
	IgnoresRanges() bool
}

// errNoRanges means that the file must be read as one stream. Nothing was written.
var errNoRanges = errors.New("the service ignores ranges")

// rangeFetch writes the ranges of one file.
type rangeFetch struct {
	from sectioner
	to   io.WriterAt
	size int64
	next atomic.Int64 // the offset of the first range that nobody has taken
}

// fetchRanges writes all size bytes of a file, or fails.
func fetchRanges(ctx context.Context, from sectioner, to io.WriterAt, size int64) error {
	f := &rangeFetch{from: from, to: to, size: size}
	group, ctx := errgroup.WithContext(ctx)
	borrow := func() error {
		if from.IgnoresRanges() && f.next.Load() == rangeBytes {
			return errNoRanges
		}
		for left := size - f.next.Load(); left > 0; left -= rangeBytes {
			select {
			case spareConnections <- struct{}{}:
			default:
				return nil
			}
			group.Go(func() error {
				defer func() { <-spareConnections }()
				return f.work(ctx, func() error { return nil })
			})
		}
		return nil
	}
	group.Go(func() error { return f.work(ctx, borrow) })
	return group.Wait()
}

// work fetches ranges until none is left. It calls onResponse before it writes each.
func (f *rangeFetch) work(ctx context.Context, onResponse func() error) error {
	buffer := bufferPool.Get().(*[32 << 10]byte)
	defer bufferPool.Put(buffer)
	for {
		from := f.next.Add(rangeBytes) - rangeBytes
		if from >= f.size {
			return nil
		}
		if err := f.copyRange(ctx, from, min(from+rangeBytes, f.size), buffer[:], onResponse); err != nil {
			return err
		}
	}
}

func (f *rangeFetch) copyRange(ctx context.Context, from, to int64, buffer []byte, onResponse func() error) error {
	body := f.from.Section(ctx, from, to)
	defer body.Close()
	if _, err := io.ReadFull(body, buffer[:1]); err != nil {
		return err
	}
	if err := onResponse(); err != nil {
		return err
	}
	w := io.NewOffsetWriter(f.to, from)
	if _, err := w.Write(buffer[:1]); err != nil {
		return err
	}
	n, err := io.CopyBuffer(w, io.LimitReader(body, to-from-1), buffer)
	if err == nil && n != to-from-1 {
		err = fmt.Errorf("received %d bytes of a range of %d: %w", n+1, to-from, io.ErrUnexpectedEOF)
	}
	return err
}
