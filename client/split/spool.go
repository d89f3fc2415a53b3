package split

import (
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/tempfile"
)

// spool holds the chunks of a manifest under construction, for one writer and one reader, in an unlinked
// file.
type spool struct {
	file *os.File

	mu      sync.Mutex
	chunks  []spoolEntry
	size    int64
	done    bool // all chunks are there
	changed chan struct{}
}

type spoolEntry struct {
	offset       int64
	length       int32
	first, count uint32
}

func newSpool(dir string) (*spool, error) {
	f, err := tempfile.Create(dir)
	if err != nil {
		return nil, fmt.Errorf("spool the shard manifest: %w", err)
	}
	return &spool{file: f, changed: make(chan struct{})}, nil
}

func (s *spool) close() { s.file.Close() }

// add appends the next chunk.
func (s *spool) add(c shard.Chunk) error {
	if _, err := s.file.WriteAt(c.Data, s.size); err != nil {
		return fmt.Errorf("spool the shard manifest: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.chunks = append(s.chunks, spoolEntry{s.size, int32(len(c.Data)), uint32(c.First), uint32(c.Count)})
	s.size += int64(len(c.Data))
	s.signal()
	return nil
}

// finish marks the spool as complete.
func (s *spool) finish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done = true
	s.signal()
}

func (s *spool) signal() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// get reads chunk i and waits for it if necessary. ok is false if i is after the last chunk.
func (s *spool) get(ctx context.Context, i int) (e spoolEntry, data []byte, ok bool, err error) {
	for {
		s.mu.Lock()
		n, done, changed := len(s.chunks), s.done, s.changed
		if i < n {
			e = s.chunks[i]
		}
		s.mu.Unlock()
		switch {
		case i < n:
			data = make([]byte, e.length)
			if _, err := s.file.ReadAt(data, e.offset); err != nil {
				return e, nil, false, fmt.Errorf("read the spooled shard manifest: %w", err)
			}
			return e, data, true, nil
		case done:
			return e, nil, false, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return e, nil, false, ctx.Err()
		}
	}
}
