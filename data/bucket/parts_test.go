package bucket

import (
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
)

// TestBuffersStayWithinTheirBounds: 32 uploads use no more buffers than they may own and borrow, and return what they have borrowed.
func TestBuffersStayWithinTheirBounds(t *testing.T) {
	const uploads, size = 32, 3*minPartBytes + 1
	var mu sync.Mutex
	buffers, sent := map[*byte]bool{}, 0
	defer newPartBuffers(minPartBytes).release() // so that the spare buffers last
	group := NewLimiter().NewGroup(t.Context())
	for range uploads {
		group.Go(size, func() error {
			body := io.LimitReader(rand.NewChaCha8([32]byte{}), size)
			_, err := sendParts(t.Context(), body, size, func(_ context.Context, _ int, data []byte) (string, error) {
				mu.Lock()
				defer mu.Unlock()
				buffers[&data[0]], sent = true, sent+len(data)
				return "", nil
			})
			return err
		})
	}
	if err := group.Wait(); err != nil || sent != uploads*size {
		t.Fatalf("got %d bytes and %v, want %d", sent, err, uploads*size)
	}
	if limit := (maxBuffered + maxBorrowedBytes) / minPartBytes; len(buffers) > limit {
		t.Errorf("got %d buffers, want at most %d", len(buffers), limit)
	}
	if !borrowable.TryAcquire(maxBorrowedBytes) {
		t.Fatal("got memory that is still borrowed, want none")
	}
	borrowable.Release(maxBorrowedBytes)
}
