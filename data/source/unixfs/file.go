package unixfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/ipfs/go-cid"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// readAheadBlocks is how many blocks a sequential read requests concurrently.
	readAheadBlocks = 4
	// maxFileDepth is the deepest nesting of a file's parts: two links per node make 2^64 leaves.
	maxFileDepth = 64
	// maxCachedBlocks is how many blocks an open file caches: the path to the current position and those read ahead.
	maxCachedBlocks = 12
)

// file is an open file.
type file struct {
	s     *Source
	ctx   context.Context // of Open, since Read has none
	entry sheaf.Entry
	cid   cid.Cid
	root  *node

	mu     sync.Mutex
	offset int64
	cache  map[cid.Cid]*node // blocks read last: the path to the current position, and some after it
}

// Entry returns the file's entry.
func (f *file) Entry() sheaf.Entry { return f.entry }

// Host returns nil: the file is not a local file.
func (*file) Host() *os.File { return nil }

// Check always succeeds: the content of a CID never changes.
func (*file) Check() error { return nil }

// Close releases the cached blocks.
func (f *file) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cache = nil
	return nil
}

// Read reads the next bytes.
func (f *file) Read(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.offset >= f.entry.Size {
		return 0, io.EOF
	}
	if len(p) == 0 {
		return 0, nil
	}
	n, err := f.read(p, f.offset, readAheadBlocks)
	f.offset += int64(n)
	return n, err
}

// ReadAt reads at an offset.
func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 {
		return 0, errors.New("read at a negative offset")
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	n := 0
	for n < len(p) {
		if off+int64(n) >= f.entry.Size {
			return n, io.EOF
		}
		m, err := f.read(p[n:], off+int64(n), 1)
		n += m
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// read copies the rest of the block at offset off. It also requests up to window-1 blocks that follow. The caller
// holds the lock, and off is inside the file.
func (f *file) read(p []byte, off int64, window int) (int, error) {
	n := f.root
	for range maxFileDepth {
		if err := f.ctx.Err(); err != nil {
			return 0, err
		}
		if off < int64(len(n.data)) {
			return copy(p, n.data[off:]), nil
		}
		off -= int64(len(n.data))
		i := 0
		for ; i < len(n.sizes) && off >= n.sizes[i]; i++ {
			off -= n.sizes[i]
		}
		if i == len(n.sizes) {
			return 0, fmt.Errorf("read %q: the parts end before the file", f.entry.Path)
		}
		part, err := f.part(n, i, window)
		if err != nil {
			return 0, fmt.Errorf("read %q: %w", f.entry.Path, err)
		}
		n = part
	}
	return 0, malformedError(f.cid, "is a file whose parts nest deeper than %d", maxFileDepth)
}

// part returns the node of link i.
func (f *file) part(n *node, i, window int) (*node, error) {
	if part := f.cache[n.links[i].cid]; part != nil && part.size == n.sizes[i] {
		return part, nil
	}
	var cids []cid.Cid
	for j := i; j < min(i+window, len(n.links)); j++ {
		cids = append(cids, n.links[j].cid)
	}
	parts, err := f.s.nodes(f.ctx, cids)
	if err != nil {
		return nil, err
	}
	if len(f.cache) >= maxCachedBlocks {
		f.cache = nil
	}
	if f.cache == nil {
		f.cache = map[cid.Cid]*node{}
	}
	for j, part := range parts {
		if part.size != n.sizes[i+j] {
			return nil, malformedError(cids[j], "has %d bytes, but its parent declares %d", part.size, n.sizes[i+j])
		}
		f.cache[cids[j]] = part
	}
	return parts[0], nil
}
