package source

import (
	"context"
	"errors"
	"fmt"
	"io"
)

const (
	// rangeBlockSize is the size in bytes of one request for a part of a remote file: large enough that its transfer takes
	// longer than the round trip.
	rangeBlockSize = 2 << 20
	// rangeReadAhead is how many blocks are requested concurrently. One connection rarely uses the whole network.
	rangeReadAhead = 4
)

// Range returns a reader of the bytes from..to-1 of a file. It reads remote files in concurrent blocks. The
// caller closes it before the file.
func Range(ctx context.Context, f File, from, end int64) io.ReadCloser {
	if f.Host() != nil {
		return &localRange{ctx, io.NewSectionReader(f, from, end-from), end - from}
	}
	return &remoteRange{ctx: ctx, file: f, next: from, end: end}
}

// localRange reads a part of a local file.
type localRange struct {
	ctx       context.Context // cancels reads
	file      io.Reader
	remaining int64
}

func (r *localRange) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := r.file.Read(p)
	r.remaining -= int64(n)
	if errors.Is(err, io.EOF) && r.remaining > 0 {
		err = truncatedError(r.remaining)
	}
	return n, err
}

func (*localRange) Close() error { return nil }

func truncatedError(missing int64) error {
	return fmt.Errorf("the last %d bytes of the file are missing: %w", missing, ErrChanged)
}

// remoteRange reads a part of a remote file.
type remoteRange struct {
	ctx         context.Context // cancels reads
	file        io.ReaderAt
	next, end   int64              // the bytes that were not requested yet
	pending     []chan blockResult // requested blocks, in order
	block       []byte             // the current one, of which rest is left
	unread      []byte
	freeBuffers [][]byte
}

type blockResult struct {
	data []byte
	err  error
}

func (r *remoteRange) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		if r.block != nil {
			r.freeBuffers, r.block = append(r.freeBuffers, r.block), nil
		}
		for len(r.pending) < rangeReadAhead && r.next < r.end {
			r.requestNext()
		}
		if len(r.pending) == 0 {
			return 0, io.EOF
		}
		select {
		case a := <-r.pending[0]:
			r.pending = r.pending[1:]
			if a.err != nil {
				r.next = r.end
				return 0, a.err
			}
			r.block, r.unread = a.data, a.data
		case <-r.ctx.Done():
			return 0, r.ctx.Err()
		}
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// requestNext requests the next block.
func (r *remoteRange) requestNext() {
	n, offset := min(rangeBlockSize, r.end-r.next), r.next
	var b []byte
	if k := len(r.freeBuffers) - 1; k >= 0 {
		b, r.freeBuffers = r.freeBuffers[k], r.freeBuffers[:k]
	}
	if int64(cap(b)) < n {
		b = make([]byte, n)
	}
	b = b[:n]
	r.next += n
	end := make(chan blockResult, 1)
	r.pending = append(r.pending, end)
	go func() {
		m, err := r.file.ReadAt(b, offset)
		if m == len(b) {
			err = nil
		} else if err == nil || errors.Is(err, io.EOF) {
			err = truncatedError(n - int64(m))
		}
		end <- blockResult{b, err}
	}()
}

// Close waits for the requests that are under way.
func (r *remoteRange) Close() error {
	for _, a := range r.pending {
		<-a
	}
	r.pending, r.next = nil, r.end
	return nil
}
