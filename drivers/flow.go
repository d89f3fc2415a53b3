package drivers

import (
	"context"
	"sync"
)

const (
	// MaxLog bounds the bytes of one Log event, so that an event stream stays fair between executions.
	MaxLog = 64 << 10
	// MaxUnacknowledged bounds the log bytes of one execution that the client has not acknowledged.
	MaxUnacknowledged = 1 << 20
)

// Window limits an execution's unacknowledged log bytes to [MaxUnacknowledged]. A driver calls Take before it
// sends a Log, and Ack on Flow. The zero value is an open window. Its methods may be called concurrently.
type Window struct {
	mu     sync.Mutex
	used   int64
	opened bool
	wake   chan struct{} // closed and dropped when there is capacity again; nil without waiters
}

// Take waits until n bytes fit and takes them. An empty window accepts any n. If ctx is done first, Take returns
// its error.
func (w *Window) Take(ctx context.Context, n int64) error {
	for {
		w.mu.Lock()
		if w.opened || w.used == 0 || w.used+n <= MaxUnacknowledged {
			w.used += n
			w.mu.Unlock()
			return nil
		}
		if w.wake == nil {
			w.wake = make(chan struct{})
		}
		wake := w.wake
		w.mu.Unlock()
		select {
		case <-wake:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Ack returns n bytes. Acknowledging more than was taken leaves an empty window.
func (w *Window) Ack(n int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.used = max(w.used-n, 0)
	w.wakeWaiters()
}

// Open lets everything through from now on: the program has exited, and the rest of its output is at most the
// content of its pipes.
func (w *Window) Open() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.opened = true
	w.wakeWaiters()
}

func (w *Window) wakeWaiters() {
	if w.wake != nil {
		close(w.wake)
		w.wake = nil
	}
}
