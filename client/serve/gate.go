package serve

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// closeTimeout bounds the wait for cancelled calls.
const closeTimeout = 5 * time.Second

// gate admits calls while there is a source, and cancels them when the source closes.
type gate struct {
	mu     sync.Mutex
	source *Source // nil while closed
	ctx    context.Context
	cancel context.CancelFunc
	calls  sync.WaitGroup
}

func (g *gate) open(s *Source) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.source = s
}

func (g *gate) close() {
	g.mu.Lock()
	if g.source == nil {
		g.mu.Unlock()
		return
	}
	g.source = nil
	g.cancel()
	g.mu.Unlock()
	drained := make(chan struct{})
	go func() {
		g.calls.Wait()
		close(drained)
	}()
	select {
	case <-drained:
	case <-time.After(closeTimeout): // a call that hangs on a dead connection costs only memory
	}
}

// enter begins a call. Its context is done with the call's own or when the gate closes.
func (g *gate) enter(ctx context.Context) (context.Context, *Source, func(), error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.source == nil {
		return nil, nil, nil, status.Error(codes.Unavailable, "the client is not running")
	}
	g.calls.Add(1)
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(g.ctx, cancel)
	done := func() {
		stop()
		cancel()
		g.calls.Done()
	}
	return ctx, g.source, done, nil
}
