// Package loop lets the components of an executor share one goroutine. Whatever runs on the loop needs no lock. Slow work runs off the
// loop, and posts its result back as a function.
package loop

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/sheaf"
)

// inboxLen bounds the functions that wait for the loop. Beyond it, callers of Post wait.
const inboxLen = 256

// ErrStopped is returned after the loop has ended.
var ErrStopped = sheaf.Unavailable.New("the client is shutting down")

// Loop is the inbox of the goroutine, and the background jobs that it has started. Its owner receives from Inbox.
type Loop struct {
	// Core decides what runs. It may be used only on the loop.
	Core *execution.Core
	// Now is when the current input arrived. It may be used only on the loop.
	Now time.Time
	Log *slog.Logger

	ctx     context.Context
	inbox   chan func()
	done    chan struct{}
	jobs    sync.WaitGroup
	disk    diskPool
	failure error
}

// New returns a loop that accepts functions. They run once its owner receives them.
func New(core *execution.Core, log *slog.Logger) *Loop {
	return &Loop{
		Core:  core,
		Log:   log,
		inbox: make(chan func(), inboxLen),
		done:  make(chan struct{}),
		disk:  diskPool{slots: make(chan struct{}, DiskJobs()), handOff: make(chan func())},
	}
}

// Start sets the context of background jobs. It must be called before anything runs on the loop.
func (l *Loop) Start(ctx context.Context) { l.ctx, l.Now = ctx, time.Now() }

// Context is done when the executor shuts down.
func (l *Loop) Context() context.Context { return l.ctx }

// Stopping reports whether the executor is shutting down.
func (l *Loop) Stopping() bool { return l.ctx.Err() != nil }

// Inbox has the functions that the owner must run.
func (l *Loop) Inbox() <-chan func() { return l.inbox }

// Stop drops all functions that are posted from now on.
func (l *Loop) Stop() { close(l.done) }

// Done is closed by Stop.
func (l *Loop) Done() <-chan struct{} { return l.done }

// Fail asks the owner to stop with err. It must be called on the loop.
func (l *Loop) Fail(err error) {
	if l.failure == nil {
		l.failure = err
	}
}

// Failure returns the first error that was passed to Fail.
func (l *Loop) Failure() error { return l.failure }

// Post runs f on the loop. After the loop has ended, f is dropped.
func (l *Loop) Post(f func()) {
	select {
	case l.inbox <- f:
	case <-l.done:
	}
}

// After runs f on the loop after a delay.
func (l *Loop) After(delay time.Duration, f func()) {
	time.AfterFunc(delay, func() { l.Post(f) })
}

// Call runs f on the loop and waits for it. Once f is queued, Call ignores ctx, so f never runs after Call has returned.
func (l *Loop) Call(ctx context.Context, f func()) error {
	ran := make(chan struct{})
	if err := l.enqueue(ctx, func() { f(); close(ran) }); err != nil {
		return err
	}
	select {
	case <-ran:
		return nil
	case <-l.done:
		return ErrStopped
	}
}

// Query returns the result of f, which runs on the loop. Unlike Call, it returns when ctx is done, however busy the loop is.
func Query[T any](ctx context.Context, l *Loop, f func() T) (result T, err error) {
	reply := make(chan T, 1)
	if err := l.enqueue(ctx, func() { reply <- f() }); err != nil {
		return result, err
	}
	select {
	case result = <-reply:
		return result, nil
	case <-l.done:
		return result, ErrStopped
	case <-ctx.Done():
		return result, ctx.Err()
	}
}

func (l *Loop) enqueue(ctx context.Context, f func()) error {
	select {
	case l.inbox <- f:
		return nil
	case <-l.done:
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}
