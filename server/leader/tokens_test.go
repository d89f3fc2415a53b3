package leader

import (
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/state"
)

// TestTokensSurviveSkewedClock: a server starts with a clock that is nine days ahead, which is corrected a minute later. Tokens that are
// valid for some more days must not be deleted meanwhile, nor afterwards, and must work again.
func TestTokensSurviveSkewedClock(t *testing.T) {
	const day = int64(24 * 3600_000)
	nextReap := func(a *clock.Anchor, logMs int64, now clock.Instant, expiresMs ...int64) time.Duration {
		var tokens []*state.Token
		for _, ms := range expiresMs {
			tokens = append(tokens, &state.Token{ExpiresMs: ms})
		}
		c, _ := a.Start(logMs, now)
		delay, _ := nextTokenReap(c, slices.Values(tokens), a.WallMs(now))
		return delay
	}
	var anchor clock.Anchor
	ahead := clock.Instant{WallMs: 109 * day}
	if got := nextReap(&anchor, 100*day, ahead, 0, 99*day, 103*day); got < 48*time.Hour {
		t.Errorf("with a clock that is ahead: got a deletion after %v, want at least two days", got)
	}
	anchor.Observe(109*day, ahead) // the log has the skewed time now

	corrected := clock.Instant{WallMs: 100*day + 60_000, Mono: time.Minute}
	if got := anchor.WallMs(corrected); got != corrected.WallMs {
		t.Errorf("wall time after the correction: got %d, want %d", got, corrected.WallMs)
	}
	for name, a := range map[string]*clock.Anchor{"next term": &anchor, "after a restart": new(clock.Anchor)} {
		if got := nextReap(a, 109*day+60_000, corrected, 99*day, 103*day); got < 48*time.Hour {
			t.Errorf("%s: got a deletion after %v, want at least two days", name, got)
		}
		if got := nextReap(a, 109*day+60_000, corrected, 90*day); got > 0 {
			t.Errorf("%s, token that expired long ago: got a deletion after %v, want it immediately", name, got)
		}
	}
}
