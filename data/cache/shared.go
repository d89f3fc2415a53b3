package cache

import (
	"context"
	"io"
	"os"

	"github.com/sheaf-run/agent/data/source"
)

const (
	// minSharedBytes is the size from which nodes fetch a file from each other.
	minSharedBytes = 1 << 20
	// maxSharedFetches is how many such files of a source are fetched concurrently. With more, the time of a block would say little
	// about its sender.
	maxSharedFetches = 8
)

// sharedFetcher is an open file that its readers can fetch from each other.
type sharedFetcher interface {
	// FetchShared writes and verifies the whole file. It does not move the offset of either side.
	FetchShared(ctx context.Context, to *os.File) error
}

// MarkShared sets [Source.Shared], if the source is cached.
func MarkShared(s source.Source) {
	if cached, ok := s.(*Source); ok {
		cached.Shared = true
	}
}

// fetchShared reports whether it has written a whole file with the help of other nodes. Otherwise the caller overwrites it.
func (s *Source) fetchShared(ctx context.Context, w io.Writer, body io.Reader, size int64) bool {
	from, canShare := body.(sharedFetcher)
	file, isFile := w.(*limitWriter)
	if !s.Shared || !canShare || !isFile || size < minSharedBytes {
		return false
	}
	select {
	case s.sharedSlots <- struct{}{}:
		defer func() { <-s.sharedSlots }()
	case <-ctx.Done():
		return false
	}
	return file.fillAt(func(to *os.File) error { return from.FetchShared(ctx, to) }) == nil
}
