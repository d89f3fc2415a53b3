package session

import (
	"context"
	"sync"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
)

// Outbox queues the messages to the leader on one stream. They are sent in order, and Add never blocks. Its
// length is bounded by the client's unacked results, and these by its lookahead.
type Outbox struct {
	mu    sync.Mutex
	queue []*wire.FromClient
	wake  chan struct{} // of size 1
}

func newOutbox() *Outbox { return &Outbox{wake: make(chan struct{}, 1)} }

// Add queues a message. After the stream has ended it is dropped.
func (o *Outbox) Add(m *wire.FromClient) {
	o.mu.Lock()
	o.queue = append(o.queue, m)
	o.mu.Unlock()
	wait.Notify(o.wake)
}

// sender is the part of a stream that pump needs.
type sender interface {
	Send(*wire.FromClient) error
}

// pump sends queued messages until ctx is done or a send fails. Only pump sends on the stream.
func (o *Outbox) pump(ctx context.Context, to sender) {
	var batch []*wire.FromClient
	for {
		o.mu.Lock()
		batch, o.queue = o.queue, batch[:0]
		o.mu.Unlock()
		for i, m := range batch {
			batch[i] = nil
			if to.Send(m) != nil {
				return // the receiving side reports the reason
			}
		}
		if len(batch) > 0 {
			continue
		}
		select {
		case <-o.wake:
		case <-ctx.Done():
			return
		}
	}
}
