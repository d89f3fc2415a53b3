package unixfs

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/ipfs/go-cid"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// Transfer returns a reader of the file at path with the given identity, its CID. No block is requested before the
// first read, and none of a directory. The size is -1: the identity does not include it.
func (s *Source) Transfer(ctx context.Context, path, identity string) (body io.ReadCloser, size int64, ok bool) {
	encoded, isCID := strings.CutPrefix(identity, "cid:")
	c, err := cid.Decode(encoded)
	if !isCID || err != nil {
		return nil, 0, false
	}
	open := func() (source.File, error) {
		f, err := s.resolveLink(ctx, link{cid: c, size: -1})
		if err != nil {
			return nil, fmt.Errorf("open %q: %w", path, err)
		}
		e := sheaf.Entry{Path: path, Kind: f.kind, Size: f.size, Tag: identity}
		return &file{s: s, ctx: ctx, entry: e, cid: c, root: f.node}, source.CheckFile(e, "", "")
	}
	return &lazyFile{open: open}, -1, true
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
