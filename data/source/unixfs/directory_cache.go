package unixfs

import (
	"context"
	"slices"
	"sync"

	"github.com/ipfs/go-cid"
)

// maxCachedNames is how many names of directories are cached.
const maxCachedNames = 1_000_000

// dirCache caches the directories read last.
type dirCache struct {
	mu      sync.Mutex
	byCID   map[cid.Cid][]child
	order   []cid.Cid
	names   int
	loading map[cid.Cid]chan struct{} // closed when the directory has been read
}

func newDirCache() *dirCache {
	return &dirCache{byCID: map[cid.Cid][]child{}, loading: map[cid.Cid]chan struct{}{}}
}

// load returns the names of a directory, and calls read unless they are cached. Concurrent callers wait for the first.
func (d *dirCache) load(ctx context.Context, c cid.Cid, read func() ([]child, error)) ([]child, error) {
	for {
		d.mu.Lock()
		all, isCached := d.byCID[c]
		done, isLoading := d.loading[c]
		if !isCached && !isLoading {
			done = make(chan struct{})
			d.loading[c] = done
		}
		d.mu.Unlock()
		switch {
		case isCached:
			return all, nil
		case !isLoading:
			all, err := read()
			d.mu.Lock()
			defer d.mu.Unlock()
			if err == nil {
				d.put(c, all)
			}
			delete(d.loading, c)
			close(done)
			return all, err
		}
		select {
		case <-done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// put adds a directory and evicts the oldest ones if there are too many names. The caller holds the lock.
func (d *dirCache) put(c cid.Cid, all []child) {
	if len(all) > maxCachedNames {
		return
	}
	for d.names+len(all)+len(d.order) > maxCachedNames {
		oldest := d.order[0]
		d.order = slices.Delete(d.order, 0, 1)
		d.names -= len(d.byCID[oldest])
		delete(d.byCID, oldest)
	}
	d.byCID[c] = all
	d.order = append(d.order, c)
	d.names += len(all)
}
