package link

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/server/multiregion/share"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// sweepInterval is the interval of the search for abandoned listings.
	sweepInterval = 5 * time.Minute
	// listingTTL is how long a listing stays after its home last requested it.
	listingTTL = time.Hour
)

// sweep deletes listings that no home requests any more. The request for one may arrive after the end of its run.
func (l *Links) sweep(ctx context.Context) error {
	tick := time.NewTicker(sweepInterval)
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

// abandoned reports whether a listing was last requested too long ago. The time counts from this term at the earliest.
func (l *Links) abandoned(listing sheaf.RunID, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, known := l.lastRequested[listing]
	if !known {
		l.lastRequested[listing] = now
		return false
	}
	if now.Sub(last) < listingTTL {
		return false
	}
	delete(l.lastRequested, listing)
	return true
}

// touchListing records that a home requests a listing now.
func (l *Links) touchListing(listing sheaf.RunID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastRequested[listing] = time.Now()
}
