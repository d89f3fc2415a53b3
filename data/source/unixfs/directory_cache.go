package unixfs

import (
	"slices"
	"sync"

	"github.com/ipfs/go-cid"
)

// maxCachedNames is how many names of directories are cached.
const maxCachedNames = 1_000_000

// dirCache caches the directories read last.
type dirCache struct {
	mu    sync.Mutex
	byCID map[cid.Cid][]child
	order []cid.Cid
	names int
}

func (d *dirCache) get(c cid.Cid) ([]child, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	all, ok := d.byCID[c]
	return all, ok
}

// put adds a directory and evicts the oldest ones if there are too many names.
func (d *dirCache) put(c cid.Cid, all []child) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.byCID[c]; ok || len(all) > maxCachedNames {
		return
	}
	if d.byCID == nil {
		d.byCID = map[cid.Cid][]child{}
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
