package leader

import (
	"context"
	"iter"
	"time"

	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

const (
	// expiredTokenTTL is how long an expired token is kept. Until then its user learns that it has expired, and tokens that expire
	// together are deleted with one entry.
	expiredTokenTTL = time.Minute
	// maxTokenCheckInterval bounds the wait for the next expiry: the wall clock may be corrected meanwhile.
	maxTokenCheckInterval = time.Hour
)

// tokenReaper deletes expired tokens.
type tokenReaper struct{ control.Env }

// Run implements component.
func (r tokenReaper) Run(ctx context.Context) error {
	for {
		snap := r.Snapshot()
		changed := snap.WatchTokens()
		delay, expiring := nextTokenReap(r.Clock, snap.Tokens(), r.Clock.Wall().UnixMilli())
		if expiring && delay <= 0 {
			_, err := r.Propose(ctx, &fsm.WriteACL{ReapExpired: true})
			if err == nil {
				continue
			}
			if ctx.Err() == nil {
				r.Logger.Warn("cannot delete expired tokens", "error", err)
			}
			delay = control.RetryDelay
		}
		if err := control.Await(ctx, min(delay, maxTokenCheckInterval), changed, snap.Abandoned()); err != nil {
			return err
		}
	}
}

// nextTokenReap returns how long to wait before expired tokens are deleted, if any token expires. The state machine deletes all that
// have expired in cluster time. That may be ahead of wallMs, so the deletion has to wait for tokens that may still be valid.
func nextTokenReap(c *clock.Clock, tokens iter.Seq[*state.Token], wallMs int64) (delay time.Duration, expiring bool) {
	var stillValid time.Duration
	for token := range tokens {
		if token.ExpiresMs == 0 {
			continue
		}
		left := c.Until(token.ExpiresMs)
		if left == 0 {
			left = -c.Gap.Age(wallMs, token.ExpiresMs)
			stillValid = max(stillValid, left)
		}
		if !expiring || left+expiredTokenTTL < delay {
			delay, expiring = left+expiredTokenTTL, true
		}
	}
	return max(delay, stillValid), expiring
}
