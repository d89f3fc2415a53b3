package result

import (
	"bytes"
	"context"
	"io"
	"sync"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// smallPart is the size up to which parts are fetched before they are needed.
	smallPart = 64 << 10
	// maxPrefetches limits the concurrent prefetches of all files together, in addition to Workers.
	maxPrefetches = 16
)

// prefetcher fetches the small parts of a file before they are needed. Otherwise a file that was joined from thousands of
// parts would wait for a round trip for each, which takes minutes if another region has them.
type prefetcher struct {
	next  chan *transfer // one for each part, in order
	stop  context.CancelFunc
	tasks sync.WaitGroup
}

// transfer is a response that was read before it is needed, with its error.
type transfer struct {
	done chan struct{} // nil if the part was not fetched
	data []byte
	err  error
}

// newPrefetcher starts to fetch the parts of a file that follow the existing data.
func (c *fileCopy) newPrefetcher(ctx context.Context) *prefetcher {
	ctx, stop := context.WithCancel(ctx)
	f := &prefetcher{next: make(chan *transfer, maxPrefetches), stop: stop}
	existingSize, offset := c.unread, int64(0)
	f.tasks.Go(func() {
		// If this ends early because the manifest cannot be read, the copy fails for the same reason.
		_ = c.line.Each(func(p sheaf.Part) error {
			t := &transfer{}
			if offset >= existingSize && p.Size > 0 && p.Size <= smallPart {
				select {
				case c.w.prefetchSlots <- struct{}{}:
				case <-ctx.Done():
					return ctx.Err()
				}
				t.done = make(chan struct{})
				f.tasks.Go(func() {
					defer close(t.done)
					t.read(ctx, c, p)
					<-c.w.prefetchSlots
				})
			}
			offset += p.Size
			select {
			case f.next <- t:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		close(f.next)
	})
	return f
}

// close cancels all transfers and waits for them.
func (f *prefetcher) close() {
	f.stop()
	f.tasks.Wait()
}

func (t *transfer) read(ctx context.Context, c *fileCopy, p sheaf.Part) {
	r, err := c.w.src.Fetch(ctx, c.line.File, p, 0)
	if err != nil {
		t.err = err
		return
	}
	defer r.Close()
	t.data = make([]byte, p.Size)
	n, err := io.ReadFull(r, t.data)
	t.data, t.err = t.data[:n], err
}

// open opens a part at an offset: the transfer that was already read, or a new one.
func (c *fileCopy) open(ctx context.Context, p sheaf.Part, from int64) (io.ReadCloser, error) {
	t := c.prefetched
	c.prefetched = nil
	if t == nil || t.done == nil || from > 0 {
		return c.w.src.Fetch(ctx, c.line.File, p, from)
	}
	<-t.done
	if t.err != nil && len(t.data) == 0 {
		return nil, t.err
	}
	return io.NopCloser(io.MultiReader(bytes.NewReader(t.data), errReader{t.err})), nil
}

// errReader is a reader that is at EOF, or has failed.
type errReader struct{ err error }

// Read implements io.Reader.
func (e errReader) Read([]byte) (int, error) {
	if e.err == nil || e.err == io.ErrUnexpectedEOF { //nolint:errorlint // from io.ReadFull, which does not wrap it
		return 0, io.EOF
	}
	return 0, e.err
}
