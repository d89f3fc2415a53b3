// Package httpio has what the sources that read over HTTP share: a [Reader] that resumes interrupted transfers, range
// extraction from responses, and a [Throttle] for hosts that limit their request rate.
package httpio

import (
	"context"
	"errors"
	"io"
)

// MaxResumes is how many times in a row a transfer may break off without progress before it fails.
const MaxResumes = 5

// Remote is a file that supports range requests.
type Remote interface {
	// GetRange requests the bytes from..to-1. sequential is set for [Reader.Read], and unset for [Reader.ReadAt], which may be
	// called concurrently. GetRange does its own retries, so its errors are final.
	GetRange(from, to int64, sequential bool) (io.ReadCloser, error)
	// WrapError adds context to the error of a transfer that could not be resumed.
	WrapError(offset int64, err error) error
}

// Reader reads a remote file, and resumes an interrupted transfer where it stopped. It sends no request before the first read.
type Reader struct {
	ctx         context.Context // io.Reader takes none
	remote      Remote
	offset, end int64
	sequential  bool
	body        io.ReadCloser // the response that has the byte at offset, or nil
}

// NewReader returns a reader of a file of size bytes.
func NewReader(ctx context.Context, remote Remote, size int64) *Reader {
	return &Reader{ctx: ctx, remote: remote, end: size, sequential: true}
}

// NewSection returns a reader of the bytes from..to-1 of a file.
func NewSection(ctx context.Context, remote Remote, from, to int64) *Reader {
	return &Reader{ctx: ctx, remote: remote, offset: from, end: to}
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	for resumes := 0; ; resumes++ {
		err := r.ctx.Err() // the response may have much data buffered
		if err == nil && r.offset >= r.end {
			_ = r.Close() // never fails
			err = io.EOF
		}
		if err == nil && r.body == nil {
			r.body, err = r.remote.GetRange(r.offset, r.end, r.sequential)
		}
		if err != nil {
			return 0, err
		}
		n, err := r.body.Read(p[:min(int64(len(p)), r.end-r.offset)])
		r.offset += int64(n)
		if err != nil {
			_ = r.Close() // never fails
		}
		if n > 0 || err == nil {
			return n, nil
		}
		if resumes == MaxResumes || r.ctx.Err() != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return 0, r.remote.WrapError(r.offset, err)
		}
	}
}

// ReadAt implements io.ReaderAt with requests of its own.
func (r *Reader) ReadAt(p []byte, off int64) (n int, err error) {
	if off < 0 {
		return 0, io.EOF
	}
	section := NewSection(r.ctx, r.remote, off, min(off+int64(len(p)), r.end))
	for n < len(p) && err == nil {
		var m int
		m, err = section.Read(p[n:])
		n += m
	}
	_ = section.Close() // never fails
	return n, err
}

// Close aborts the current transfer.
func (r *Reader) Close() error {
	if r.body != nil {
		_ = r.body.Close() // nothing depends on the rest of the response
		r.body = nil
	}
	return nil
}
