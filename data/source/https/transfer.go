package https

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// openListed returns a reader of the resource r in the version that its identity names, and its size. Nothing is sent
// before the first read, and one request is enough: its response identifies the version that it transfers. ok is false if the
// identity lacks the size.
func (s *baseSource) openListed(ctx context.Context, r resource, path, identity string) (body io.ReadCloser, size int64, ok bool) {
	colon := strings.LastIndexByte(identity, ':')
	if r.digest != "" || !strings.HasPrefix(identity, "etag:") && !strings.HasPrefix(identity, "modified:") {
		return nil, 0, false
	}
	size, err := strconv.ParseInt(identity[colon+1:], 10, 64)
	if err != nil || size < 0 {
		return nil, 0, false
	}
	v := version{validator: identity[:colon], size: size, fromIdentity: true}
	return listedFile{s.client.newFile(ctx, r.url, v, sheaf.Entry{Path: path, Kind: sheaf.EntryFile, Size: size, Tag: identity})}, size,
		true
}

// listedFile is a file that is read once, from the beginning to the end.
type listedFile struct{ *file }

// Read reads the next bytes. At the end it verifies with the server that the file is unchanged, unless all responses had a
// strong ETag: other validators may stay the same while a file is being replaced.
func (f listedFile) Read(p []byte) (int, error) {
	n, err := f.file.Read(p)
	if errors.Is(err, io.EOF) && f.version.etag == "" && f.entry.Size > 0 {
		if err := f.Check(); err != nil {
			return n, err
		}
	}
	return n, err
}

// Transfer returns a reader of the listed file.
func (s *fileSource) Transfer(ctx context.Context, path, identity string) (body io.ReadCloser, size int64, ok bool) {
	if s.checkPath(path) != nil {
		return nil, 0, false
	}
	return s.openListed(ctx, s.resource, path, identity)
}

// Transfer returns a reader of a listed file. It reads the list if this source has not done so yet.
func (s *listSource) Transfer(ctx context.Context, path, identity string) (body io.ReadCloser, size int64, ok bool) {
	byPath, _, err := s.load(ctx)
	if err != nil {
		return nil, 0, false
	}
	r, ok := byPath[path]
	if !ok {
		return nil, 0, false
	}
	return s.openListed(ctx, r, path, identity)
}
