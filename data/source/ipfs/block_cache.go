package ipfs

import (
	"context"
	"io"
	"os"

	"github.com/ipfs/go-cid"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/unixfs"
)

// blockCache fetches each block once while the node's cache has it. A listing reads the first block of every file of a CIDv0, which a task
// reads again, and files share blocks.
type blockCache struct {
	origin unixfs.Blocks
	cache  source.Cache
}

// Get returns a block. If the cache cannot store it, or has a corrupt copy after a crash, it comes from the origin.
func (b blockCache) Get(ctx context.Context, c cid.Cid) ([]byte, error) {
	var block []byte
	var fetched bool
	var fetchErr error
	path, release, err := b.cache.GetOrCreate(ctx, "block "+string(c.Hash()), func(ctx context.Context, w io.Writer) error {
		fetched = true
		if block, fetchErr = b.origin.Get(ctx, c); fetchErr != nil {
			return fetchErr
		}
		_, err := w.Write(block)
		return err
	})
	if err == nil {
		defer release()
	}
	if fetched {
		return block, fetchErr
	}
	if err == nil {
		if block, err = os.ReadFile(path); err == nil && unixfs.Verify(c, block) == nil {
			return block, nil
		}
	}
	return b.origin.Get(ctx, c)
}
