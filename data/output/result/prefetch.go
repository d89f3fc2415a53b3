package result

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"sync"

	"github.com/sheaf-run/agent/sheaf"
)

// Small parts are fetched before they are needed, and in batches. Otherwise each of thousands would wait for a round trip, which takes
// minutes if another region has them.

const (
	// smallPart is the size up to which parts are fetched in that way.
	smallPart = 64 << 10
	// maxBatchParts and maxBatchBytes limit a batch. Each file that is being joined has up to three in memory.
	maxBatchParts, maxBatchBytes = 256, 1 << 20
	// maxPrefetches limits the concurrent requests for single parts of all batches together, in addition to Workers.
	maxPrefetches = 16
)

// FilePart is a part of a file. That has no parts.
type FilePart struct {
	File sheaf.File
	Part sheaf.Part
}

// transfer is a response that is read before it is needed, with its error.
type transfer struct {
	FilePart
	done chan struct{}
	data []byte
	err  error
}

// batch has the transfers for consecutive parts, with nil for those that are fetched when they are needed.
type batch struct {
	transfers []*transfer
	bytes     int64
}

// add adds the next part. It returns its transfer, if it is wanted and small.
func (b *batch) add(f sheaf.File, p sheaf.Part, isWanted bool) (t *transfer) {
	if isWanted && p.Size > 0 && p.Offset+p.Size <= smallPart {
		t, b.bytes = &transfer{FilePart: FilePart{f, p}, done: make(chan struct{})}, b.bytes+p.Offset+p.Size
	}
	b.transfers = append(b.transfers, t)
	return t
}

func (b *batch) isFull() bool { return len(b.transfers) == maxBatchParts || b.bytes >= maxBatchBytes }

// prefetch completes the transfers of a batch. What one request does not bring intact is fetched singly.
func (w *writer) prefetch(ctx context.Context, b batch) {
	var transfers []*transfer
	var parts []FilePart
	for _, t := range b.transfers {
		if t != nil {
			transfers, parts = append(transfers, t), append(parts, t.FilePart)
		}
	}
	var contents [][]byte
	if w.src.FetchSmall != nil && len(parts) > 1 {
		contents = w.src.FetchSmall(ctx, parts)
	}
	var singles sync.WaitGroup
	defer singles.Wait()
	for i, t := range transfers {
		if i < len(contents) && hasDigest(contents[i], t.Part.SHA256) {
			t.read(t.Part.Open(0, 0, func(offset, _ int64) (io.ReadCloser, error) {
				return io.NopCloser(bytes.NewReader(contents[i][min(offset, int64(len(contents[i]))):])), nil
			}))
			continue
		}
		w.prefetchSlots <- struct{}{}
		singles.Go(func() {
			defer func() { <-w.prefetchSlots }()
			if err := ctx.Err(); err != nil {
				t.read(nil, err)
			} else {
				t.read(w.src.Fetch(ctx, t.File, t.Part, 0))
			}
		})
	}
}

func hasDigest(content []byte, digest string) bool {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:]) == digest
}

func (t *transfer) read(r io.ReadCloser, err error) {
	defer close(t.done)
	if t.err = err; err != nil {
		return
	}
	defer r.Close()
	t.data = make([]byte, t.Part.Size)
	n, err := io.ReadFull(r, t.data)
	t.data, t.err = t.data[:n], err
}

// prefetcher fetches the small parts of a joined file.
type prefetcher struct {
	batches chan batch
	current []*transfer
	stop    context.CancelFunc
	tasks   sync.WaitGroup
}

// newPrefetcher starts to fetch the parts of a file that follow the existing data.
func (c *fileCopy) newPrefetcher(ctx context.Context) *prefetcher {
	ctx, stop := context.WithCancel(ctx)
	f := &prefetcher{batches: make(chan batch), stop: stop}
	existingSize, offset := c.unread, int64(0)
	f.tasks.Go(func() {
		defer close(f.batches)
		var next batch
		flush := func() error {
			b := next
			next = batch{}
			f.tasks.Go(func() { c.w.prefetch(ctx, b) })
			select {
			case f.batches <- b:
			case <-ctx.Done():
			}
			return ctx.Err()
		}
		// If this ends early because the manifest cannot be read, the copy fails for the same reason.
		_ = c.line.Each(func(p sheaf.Part) error {
			next.add(c.line.File, p, offset >= existingSize)
			if offset += p.Size; next.isFull() {
				return flush()
			}
			return nil
		})
		_ = flush()
	})
	return f
}

// next returns the transfer of the next part, or nil.
func (f *prefetcher) next() (t *transfer) {
	if len(f.current) == 0 {
		f.current = (<-f.batches).transfers
	}
	if len(f.current) > 0 {
		t, f.current = f.current[0], f.current[1:]
	}
	return t
}

// close cancels all transfers and waits for them.
func (f *prefetcher) close() {
	f.stop()
	f.tasks.Wait()
}

// open opens a part at an offset: the transfer that was already read, or a new one.
func (c *fileCopy) open(ctx context.Context, p sheaf.Part, from int64) (io.ReadCloser, error) {
	t := c.prefetched
	c.prefetched = nil
	if t == nil || from > 0 {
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
