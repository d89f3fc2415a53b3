package progress

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// Log is the stdout or stderr of an attempt.
type Log struct {
	Client    *api.Client
	Run       string
	Partition int
	Options   api.LogOptions
	// Resume retries while the log is unavailable. It does not work with Options.Tail.
	Resume bool
}

// Open returns a reader that the caller closes. A transfer that breaks is an Unavailable error.
func (l Log) Open(ctx context.Context) (io.ReadCloser, error) {
	r := &logReader{ctx: ctx, log: l}
	if err := r.connect(); err != nil {
		return nil, err
	}
	return r, nil
}

// CopyTo writes the log to w.
func (l Log) CopyTo(ctx context.Context, w io.Writer) error {
	r, err := l.Open(ctx)
	if err != nil {
		return err
	}
	return copyAndClose(w, r)
}

// logChunk is the size of one read of a long log, in bytes.
const logChunk = 256 << 10

var logBuffers = sync.Pool{New: func() any { return new([logChunk]byte) }}

func copyAndClose(w io.Writer, r io.ReadCloser) error {
	defer r.Close()
	buf := logBuffers.Get().(*[logChunk]byte)
	defer logBuffers.Put(buf)
	_, err := io.CopyBuffer(w, r, buf[:])
	return err
}

// writerFunc makes a function an io.Writer.
type writerFunc func(data []byte) error

func (f writerFunc) Write(data []byte) (int, error) { return len(data), f(data) }

type logReader struct {
	ctx     context.Context
	log     Log // its offset advances
	body    io.ReadCloser
	retrier Retrier
}

func (r *logReader) connect() error {
	for {
		body, err := r.log.Client.Log(r.ctx, r.log.Run, r.log.Partition, r.log.Options)
		if err == nil {
			r.body = body
			return nil
		}
		if err := r.awaitRetry(err); err != nil {
			return err
		}
	}
}

// awaitRetry returns nil when a request that has failed with err may be repeated.
func (r *logReader) awaitRetry(err error) error {
	if !r.log.Resume || sheaf.ClassOf(err) != sheaf.Unavailable || !r.retrier.Again(r.ctx) {
		return cmp.Or(r.ctx.Err(), err)
	}
	return nil
}

func (r *logReader) Read(p []byte) (int, error) {
	for {
		began := time.Now()
		n, err := r.body.Read(p)
		if n > 0 {
			r.log.Options.Offset += int64(n)
			r.retrier.Reset()
			return n, nil // the next call gets the error again
		}
		if err == nil || errors.Is(err, io.EOF) {
			return 0, err
		}
		if time.Since(began) > retryTimeout { // the connection has worked, but a task may be silent for hours
			r.retrier.Reset()
		}
		if err := r.awaitRetry(sheaf.Unavailable.Errorf("read the log of partition %d", r.log.Partition).WithCause(err)); err != nil {
			return 0, err
		}
		_ = r.body.Close() // only read
		if err := r.connect(); err != nil {
			return 0, err
		}
	}
}

func (r *logReader) Close() error { return r.body.Close() }
