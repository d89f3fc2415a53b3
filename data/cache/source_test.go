package cache

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/data/source"
)

// slowSource is a source whose files take a second each to come.
type slowSource struct {
	source.Source
	mu             sync.Mutex
	inFlight, peak int
}

type slowBody struct {
	io.Reader
	s *slowSource
}

func (s *slowSource) Transfer(_ context.Context, path, _ string) (io.ReadCloser, int64, bool) {
	return &slowBody{strings.NewReader(path), s}, int64(len(path)), true
}

func (b *slowBody) Read(p []byte) (int, error) {
	b.s.count(1)
	defer b.s.count(-1)
	time.Sleep(time.Second / 2) // for the content, and for the end
	return b.Reader.Read(p)
}

func (*slowBody) Close() error { return nil }

func (s *slowSource) count(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight += n
	s.peak = max(s.peak, s.inFlight)
}

// TestFetchConcurrency checks that a source fetches files concurrently, within its limit and in FIFO order.
func TestFetchConcurrency(t *testing.T) {
	c, err := Open(t.TempDir(), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		s := &slowSource{}
		src := &Source{Source: s, URL: "x", Cache: c}
		started := time.Now()
		var all sync.WaitGroup
		elapsed := make([]time.Duration, 3*maxConcurrentFetches)
		for i := range elapsed {
			all.Go(func() {
				_, release, err := src.Fetch(t.Context(), fmt.Sprintf("%04d", i), "tag:1")
				if err != nil {
					t.Error(err)
					return
				}
				release()
				elapsed[i] = time.Since(started)
			})
			synctest.Wait()
		}
		all.Wait()
		if s.peak != maxConcurrentFetches || elapsed[0] != time.Second || elapsed[maxConcurrentFetches] != 2*time.Second ||
			elapsed[len(elapsed)-1] != 3*time.Second {
			t.Errorf("got %d concurrent fetches that took %v to %v, want maxConcurrentFetches and 1s to 3s",
				s.peak, elapsed[0], elapsed[len(elapsed)-1])
		}
	})
}
