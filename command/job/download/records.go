package download

import (
	"context"
	"io"
	"iter"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/sheaf"
)

// streamPartitions streams the partitions' logs and exit codes. Long logs are forwarded in chunks as they arrive, stdout first. It adds the
// partitions whose logs are lost to lost.
func (d *Downloader) streamPartitions(ctx context.Context, s sheaf.RunSummary, partitions sheaf.Ranges,
	lost *sheaf.Ranges) iter.Seq2[result.Partition, error] {
	return func(yield func(result.Partition, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		chunks := make(chan api.Record)
		streamErr := make(chan error, 1)
		go func() {
			defer close(chunks)
			streamErr <- d.Client.Records(ctx, string(s.ID), partitions, true, func(r api.Record) error {
				select {
				case chunks <- r:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			})
		}()
		defer func() {
			cancel()
			for range chunks {
			}
		}()
		for first := range chunks {
			if first.LogsLost {
				*lost = lost.Add(first.Partition)
			}
			rec := &recordReader{chunks: chunks, out: first.Stdout, err: first.Stderr, more: first.More}
			p := result.Partition{
				Index:    first.Partition,
				Attempt:  first.Attempt,
				ExitCode: first.ExitCode,
				Stdout:   stdoutReader{rec},
				Stderr:   stderrReader{rec},
				Missing:  [2]int64{first.StdoutMissing, first.StderrMissing},
			}
			if !yield(p, nil) {
				return
			}
			rec.skip()
		}
		if err := <-streamErr; err != nil {
			yield(result.Partition{}, err)
		}
	}
}

// recordReader returns a record's logs as they arrive. Stdout is read before stderr; stderr that arrives in the
// meantime is buffered.
type recordReader struct {
	chunks   <-chan api.Record
	out, err []byte
	more     bool
}

func (r *recordReader) next() bool {
	if !r.more {
		return false
	}
	p, ok := <-r.chunks
	if !ok {
		r.more = false
		return false
	}
	r.out = append(r.out, p.Stdout...)
	r.err = append(r.err, p.Stderr...)
	r.more = p.More
	return true
}

func (r *recordReader) skip() {
	for r.next() {
		r.out, r.err = nil, nil
	}
}

func (r *recordReader) read(b []byte, buf *[]byte) (int, error) {
	for len(*buf) == 0 {
		if !r.next() {
			return 0, io.EOF
		}
	}
	n := copy(b, *buf)
	*buf = (*buf)[n:]
	return n, nil
}

type stdoutReader struct{ *recordReader }

func (s stdoutReader) Read(b []byte) (int, error) { return s.read(b, &s.out) }

type stderrReader struct{ *recordReader }

func (s stderrReader) Read(b []byte) (int, error) { return s.read(b, &s.err) }
