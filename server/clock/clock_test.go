package clock

import (
	"testing"
	"time"
)

const hourMs = int64(3600_000)

// TestStartAfterJump guards against retention deleting runs that are seconds old, after a server whose wall clock jumped nine days
// ahead is elected.
func TestStartAfterJump(t *testing.T) {
	type entry struct {
		logMs int64
		now   Instant
	}
	for _, tt := range []struct {
		name      string
		applied   []entry
		logMs     int64
		now       Instant
		baseMs    int64
		gap, jump time.Duration
	}{
		{name: "first term of a cluster", now: Instant{500 * hourMs, 0}, baseMs: 500 * hourMs},
		{
			name: "follower becomes leader", applied: []entry{{100 * hourMs, Instant{100*hourMs + 20, time.Hour}}},
			logMs: 100 * hourMs, now: Instant{103 * hourMs, 4 * time.Hour}, baseMs: 103 * hourMs,
		},
		{
			name:    "clock jumped ahead",
			applied: []entry{{100 * hourMs, Instant{100 * hourMs, time.Hour}}, {101 * hourMs, Instant{317 * hourMs, 2 * time.Hour}}},
			logMs:   101 * hourMs, now: Instant{318 * hourMs, 3 * time.Hour}, baseMs: 102 * hourMs, jump: 216 * time.Hour,
		},
		{
			name: "clock jumped back", applied: []entry{{100 * hourMs, Instant{100 * hourMs, time.Hour}}},
			logMs: 102 * hourMs, now: Instant{hourMs, 4 * time.Hour}, baseMs: 103 * hourMs, gap: 102 * time.Hour, jump: -102 * time.Hour,
		},
		{
			name:  "an earlier leader was nine days ahead, and all servers have restarted",
			logMs: 316 * hourMs, now: Instant{100 * hourMs, 0}, baseMs: 316 * hourMs, gap: 216 * time.Hour,
		},
		{
			name: "caught up on old entries with a correct clock", applied: []entry{{90 * hourMs, Instant{100 * hourMs, time.Second}}},
			logMs: 90 * hourMs, now: Instant{101 * hourMs, time.Hour}, baseMs: 101 * hourMs, gap: 11 * time.Hour,
		},
		{name: "all servers were down overnight", logMs: 100 * hourMs, now: Instant{112 * hourMs, 0}, baseMs: 112 * hourMs,
			gap: 12 * time.Hour},
		{name: "restart", logMs: 100 * hourMs, now: Instant{100*hourMs + 5000, 0}, baseMs: 100*hourMs + 5000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var a Anchor
			for _, e := range tt.applied {
				a.Observe(e.logMs, e.now)
			}
			if c, jump := a.Start(tt.logMs, tt.now); c.baseMs != tt.baseMs || c.Gap.Length != tt.gap || jump != tt.jump {
				t.Errorf("got base %d, gap %v, jump %v; want %d, %v, %v", c.baseMs, c.Gap.Length, jump, tt.baseMs, tt.gap, tt.jump)
			}
		})
	}
}

// TestWallIgnoresJump guards against tokens that expire because the clock of a running server jumps.
func TestWallIgnoresJump(t *testing.T) {
	var a Anchor
	a.Observe(100*hourMs, Instant{100 * hourMs, time.Hour})
	if got, want := a.WallMs(Instant{317 * hourMs, 2 * time.Hour}), 101*hourMs+maxSkew.Milliseconds(); got > want {
		t.Errorf("got %d, want at most %d", got, want)
	}
}
