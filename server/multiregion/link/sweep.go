package link

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/server/multiregion/share"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// sweepEvery is the interval of the search for abandoned listings.
	sweepEvery = 5 * time.Minute
	// abandonedAfter is how long a listing stays after its home last asked for it.
	abandonedAfter = time.Hour
)

// sweep deletes listings that no home asks for any more. The request for one may arrive after the end of its run.
func (l *Links) sweep(ctx context.Context) error {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
			if err := l.deleteAbandoned(ctx, time.Now()); err != nil {
				l.Logger.Warn("cannot delete an abandoned listing", "error", err)
			}
		}
	}
}

func (l *Links) deleteAbandoned(ctx context.Context, now time.Time) error {
	for r := range l.Store.Snapshot().Runs() {
		if r.Share == nil || r.Share.Lists == "" || !l.abandoned(r.ID, now) {
			continue
		}
		for _, c := range share.Finish(r, sheaf.RunCancelled, true) {
			if err := l.apply(ctx, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// abandoned reports whether a listing was last asked for too long ago. The time counts from this term at the earliest.
func (l *Links) abandoned(listing sheaf.RunID, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, known := l.asked[listing]
	if !known {
		l.asked[listing] = now
		return false
	}
	if now.Sub(last) < abandonedAfter {
		return false
	}
	delete(l.asked, listing)
	return true
}

// ask records that a home asks for a listing now.
func (l *Links) ask(listing sheaf.RunID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asked[listing] = time.Now()
}
