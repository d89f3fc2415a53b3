package notify

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxConcurrentPosts is how many receivers are posted to at a time. Most take milliseconds; one that hangs blocks only its own
	// notifications.
	maxConcurrentPosts = 8
	// confirmInterval is the minimum time between two entries about delivered notifications, so that one entry confirms many.
	confirmInterval = time.Second
)

// Dispatcher is the leader's loop that posts the notifications of jobs until their receivers have accepted them.
type Dispatcher struct {
	control.Loop // woken when an attempt ends
	post         func(context.Context, *state.Notification) error
	unconfirmed  chan struct{} // the log may have to record the outcome of an attempt

	mu    sync.Mutex
	queue *Queue
}

// NewDispatcher returns the dispatcher of a term. post delivers one notification; its error is shown to users.
func NewDispatcher(env control.Env, post func(context.Context, *state.Notification) error) *Dispatcher {
	return &Dispatcher{Loop: control.NewLoop(env), post: post, unconfirmed: make(chan struct{}, 1), queue: NewQueue()}
}

// Run starts an attempt whenever a notification is due, until ctx is done.
func (d *Dispatcher) Run(ctx context.Context) error {
	var g errgroup.Group
	g.SetLimit(maxConcurrentPosts + 1)
	g.Go(func() error { return d.runConfirmations(ctx) })
	for ctx.Err() == nil {
		snap := d.Snapshot()
		changed := snap.WatchNotifications()
		d.mu.Lock()
		d.queue.Update(snap.Notifications())
		d.mu.Unlock()
		for current := true; current && ctx.Err() == nil; {
			d.mu.Lock()
			n, delay := d.queue.Next(d.Clock.NowMs())
			d.mu.Unlock()
			wait.Notify(d.unconfirmed) // Next may have dropped expired notifications
			if n != nil {
				g.Go(func() error { d.deliver(ctx, n); return nil })
				continue
			}
			var due <-chan time.Time
			if delay > 0 {
				due = time.After(delay)
			}
			select {
			case <-changed:
				current = false
			case <-snap.Abandoned():
				current = false
			case <-ctx.Done():
			case <-d.Woken():
			case <-due:
			}
		}
	}
	return g.Wait()
}

// deliver makes one attempt to post a notification.
func (d *Dispatcher) deliver(ctx context.Context, n *state.Notification) {
	err := d.post(ctx, n)
	if ctx.Err() != nil {
		return // the next leader retries
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		d.queue.Delivered(n)
	} else {
		d.queue.Failed(n, err, d.Clock.NowMs())
		d.Logger.Warn("cannot deliver a notification",
			"namespace", n.Namespace, "job", n.Job, "event", n.Event, "secret", n.URLSecret, "error", err)
	}
	wait.Notify(d.unconfirmed)
	d.Wake()
}

// runConfirmations records the outcomes of attempts in the log.
func (d *Dispatcher) runConfirmations(ctx context.Context) error {
	for control.Await(ctx, 0, d.unconfirmed, nil) == nil {
		d.mu.Lock()
		c := d.queue.Confirm()
		d.mu.Unlock()
		for c != nil && ctx.Err() == nil {
			delay := confirmInterval
			if _, err := d.Propose(ctx, c); err == nil || sheaf.ClassOf(err) == sheaf.Conflict || sheaf.ClassOf(err) == sheaf.TooLarge {
				c = nil
				wait.Notify(d.unconfirmed) // there may be more
			} else {
				d.Logger.Warn("cannot confirm notifications", "error", err)
				delay = control.RetryDelay
			}
			_ = wait.Sleep(ctx, delay) // the loops check ctx
		}
	}
	return ctx.Err()
}
