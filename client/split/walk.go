package split

import (
	"cmp"
	"context"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// readAheadBatches bounds the batches that are listed but not split yet.
const readAheadBatches = 4

// walkAhead is like tree.Walk, but the listing continues while yield works. A service then prepares its next page while the
// last one is being split.
func walkAhead(ctx context.Context, tree *source.Tree, descend func(dir string) bool, yield func([]sheaf.Entry) error) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	listed := make(chan []sheaf.Entry, readAheadBatches)
	free := make(chan []sheaf.Entry, readAheadBatches)
	for range readAheadBatches {
		free <- nil
	}
	var listErr error
	go func() {
		defer close(listed)
		listErr = tree.Walk(ctx, descend, func(entries []sheaf.Entry) error {
			listed <- append(<-free, entries...)
			return ctx.Err()
		})
	}()
	for batch := range listed {
		if err == nil {
			if err = yield(batch); err != nil {
				cancel()
			}
		}
		free <- batch[:0]
	}
	return cmp.Or(err, listErr)
}
