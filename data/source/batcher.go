package source

import (
	"context"

	"github.com/sheaf-run/agent/sheaf"
)

// Batcher passes the entries of a listing to its callback in batches of [BatchEntries].
type Batcher struct {
	Yield func([]sheaf.Entry) error
	batch []sheaf.Entry
}

// Add adds the next entry.
func (b *Batcher) Add(ctx context.Context, e sheaf.Entry) error {
	b.batch = append(b.batch, e)
	if len(b.batch) < BatchEntries {
		return nil
	}
	return b.Flush(ctx)
}

// Flush emits the entries that are left, unless ctx is done.
func (b *Batcher) Flush(ctx context.Context) error {
	if err := ctx.Err(); err != nil || len(b.batch) == 0 {
		return err
	}
	err := b.Yield(b.batch)
	b.batch = b.batch[:0]
	return err
}
