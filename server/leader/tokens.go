package leader

import (
	"context"
	"iter"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

// tokensLinger is how long an expired token stays. Until then its user is told that it has expired, and tokens that
// expire together are deleted with one entry.
const tokensLinger = time.Minute

// tokensLookedAt is how long to wait at most before looking again: the wall clock may be corrected meanwhile.
const tokensLookedAt = time.Hour

// keepTokens deletes expired tokens.
func (t *Term) keepTokens(ctx context.Context) error {
	for {
		snap := t.Store.Snapshot()
		changed := snap.WatchTokens()
		var due <-chan time.Time
		if wait, some := t.tokensDue(snap.Tokens(), t.accessMs()); some {
			if wait > 0 {
				due = time.After(min(wait, tokensLookedAt))
			} else if _, err := t.propose(ctx,
				&fsm.Command{Body: &fsm.Command_WriteAcl{WriteAcl: &fsm.WriteACL{ReapExpired: true}}}); ctx.Err() != nil {
				return ctx.Err()
			} else if err != nil {
				t.Logger.Warn("cannot delete expired tokens", "error", err)
				due = time.After(retryPause)
			} else {
				continue
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-snap.Abandoned():
		case <-due:
		}
	}
}

// accessMs returns the time by which tokens expire.
func (t *Term) accessMs() int64 {
	if t.Pace == nil {
		return t.clock.nowMs()
	}
	return t.Pace.Now()
}

// tokensDue returns how long to wait before expired tokens are deleted, if any token expires. The state machine deletes
// all that have expired in cluster time. That may be ahead, so it has to wait for tokens that may still be valid.
func (t *Term) tokensDue(tokens iter.Seq[*state.Token], nowMs int64) (wait time.Duration, some bool) {
	var valid time.Duration
	for x := range tokens {
		if x.ExpiresMs == 0 {
			continue
		}
		left := t.clock.until(x.ExpiresMs)
		if left == 0 {
			left = -t.clock.gap.age(nowMs, x.ExpiresMs)
			valid = max(valid, left)
		}
		if !some || left+tokensLinger < wait {
			wait, some = left+tokensLinger, true
		}
	}
	return max(wait, valid), some
}
