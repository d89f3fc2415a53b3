package unixfs

import (
	"context"
	"io"
	"strings"

	"github.com/sheaf-run/agent/data/source"
)

// Transfer returns a reader of the file at path with the given identity, its CID. No block is requested before the
// first read. The size is -1: the identity does not include it.
func (s *Source) Transfer(ctx context.Context, path, identity string) (body io.ReadCloser, size int64, ok bool) {
	if !strings.HasPrefix(identity, "cid:") || source.CheckPath(path) != nil {
		return nil, 0, false
	}
	return &lazyFile{open: func() (source.File, error) { return s.Open(ctx, path, identity) }}, -1, true
}

// lazyFile opens its file at the first read.
type lazyFile struct {
	open func() (source.File, error)
	file source.File
}

// Read reads the next bytes.
func (t *lazyFile) Read(p []byte) (n int, err error) {
	if t.file == nil {
		if t.file, err = t.open(); err != nil {
			t.file = nil
			return 0, err
		}
	}
	return t.file.Read(p)
}

// Close releases the file's blocks.
func (t *lazyFile) Close() error {
	if t.file == nil {
		return nil
	}
	return t.file.Close()
}
