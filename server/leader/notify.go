package leader

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/notify"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// postsAtOnce is how many receivers get a notice at the same time. Most take milliseconds; one that hangs blocks only
	// its own notices.
	postsAtOnce = 8
	// confirmPause is the time between two entries about delivered notices, so that one entry confirms many.
	confirmPause = time.Second
)

// keepNotices posts the notices of jobs until their receivers have taken them.
func (t *Term) keepNotices(ctx context.Context) error {
	d := &delivery{term: t, queue: notify.NewQueue(), settled: make(chan struct{}, 1), freed: make(chan struct{}, 1)}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return d.confirm(ctx) })
	g.Go(func() error { return d.post(ctx) })
	return g.Wait()
}

// delivery is the work on notices in a term.
type delivery struct {
	term    *Term
	mu      sync.Mutex // guards queue
	queue   *notify.Queue
	settled chan struct{} // of size 1: the log has to hear of a try
	freed   chan struct{} // of size 1: a try has ended
}

// post starts a try whenever a notice is due.
func (d *delivery) post(ctx context.Context) error {
	var tries errgroup.Group
	tries.SetLimit(postsAtOnce)
	defer func() { _ = tries.Wait() }()
	for {
		snap := d.term.Store.Snapshot()
		changed := snap.WatchNotices()
		d.mu.Lock()
		d.queue.Update(snap.Notices())
		d.mu.Unlock()
		for woken := false; !woken; {
			d.mu.Lock()
			n, wait := d.queue.Next(d.term.clock.nowMs())
			d.mu.Unlock()
			poke(d.settled) // Next may have given some up
			if n != nil {
				tries.Go(func() error { d.try(ctx, n); return nil })
				continue
			}
			var due <-chan time.Time
			if wait > 0 {
				due = time.After(wait)
			}
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-changed:
				woken = true
			case <-snap.Abandoned():
				woken = true
			case <-d.freed:
			case <-due:
			}
		}
	}
}

// try posts one notice.
func (d *delivery) try(ctx context.Context, n *state.Notice) {
	err := d.term.Post(ctx, n)
	if ctx.Err() != nil {
		return // the next leader tries it again
	}
	d.mu.Lock()
	if err == nil {
		d.queue.Taken(n)
	} else {
		d.queue.Failed(n, err, d.term.clock.nowMs())
	}
	d.mu.Unlock()
	if err != nil {
		d.term.Logger.Warn("cannot deliver a notification", "namespace", n.Namespace, "job", n.Job, "event", n.Event, "secret", n.URLSecret,
			"error", err)
	}
	poke(d.settled)
	poke(d.freed)
}

// confirm tells the log how tries ended.
func (d *delivery) confirm(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-d.settled:
		}
		for {
			d.mu.Lock()
			c := d.queue.Confirm()
			d.mu.Unlock()
			if c == nil {
				break
			}
			for {
				_, err := d.term.propose(ctx, &fsm.Command{Body: &fsm.Command_ConfirmNotices{ConfirmNotices: c}})
				if err == nil || sheaf.ClassOf(err) == sheaf.Conflict || sheaf.ClassOf(err) == sheaf.TooLarge {
					break
				}
				d.term.Logger.Warn("cannot confirm notifications", "error", err)
				if !pause(ctx, retryPause) {
					return ctx.Err()
				}
			}
			if !pause(ctx, confirmPause) {
				return ctx.Err()
			}
		}
	}
}
