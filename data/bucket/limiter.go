package bucket

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

const (
	// maxBuffered bounds the memory of concurrent uploads.
	maxBuffered = 128 << 20
	// maxUploads bounds their number. At 20 ms a request, that is 3,200 small objects a second.
	maxUploads = 64
)

// Limiter bounds the uploads of all its groups, and starts them in order.
type Limiter struct{ memory *semaphore.Weighted }

// NewLimiter returns an idle limiter.
func NewLimiter() *Limiter { return &Limiter{semaphore.NewWeighted(maxBuffered)} }

// Group has uploads of which none starts after the first error. Those under way continue, so that their outcome is known.
type Group struct {
	limiter *Limiter
	ctx     context.Context
	cancel  context.CancelCauseFunc
	running sync.WaitGroup
	failed  atomic.Bool
}

// NewGroup returns an empty group, which starts uploads until ctx is done. Wait must follow.
func (l *Limiter) NewGroup(ctx context.Context) *Group {
	g := &Group{limiter: l}
	g.ctx, g.cancel = context.WithCancelCause(ctx)
	return g
}

// Go starts the upload of an object of some size as soon as the limits allow it. After an error it does nothing.
func (g *Group) Go(size int64, upload func() error) {
	weight := min(max(bufferSize(size), maxBuffered/maxUploads), maxBuffered)
	if g.limiter.memory.Acquire(g.ctx, weight) != nil {
		g.failed.Store(true)
		return
	}
	g.running.Go(func() {
		defer g.limiter.memory.Release(weight)
		if err := upload(); err != nil {
			g.failed.Store(true)
			g.cancel(err)
		}
	})
}

// Wait returns the first error, once all uploads have ended.
func (g *Group) Wait() error {
	g.running.Wait()
	defer g.cancel(nil)
	if g.failed.Load() {
		return context.Cause(g.ctx)
	}
	return nil
}
