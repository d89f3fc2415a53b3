package leader

import (
	"iter"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestClockThatJumped guards against retention deleting runs that are seconds old, after a server whose wall clock
// went nine days ahead is elected.
func TestClockThatJumped(t *testing.T) {
	const hour = int64(3600_000)
	at := func(wallMs int64, mono time.Duration) instant { return instant{wallMs: wallMs, mono: mono} }
	type entry struct {
		logMs int64
		now   instant
	}
	for _, c := range []struct {
		name    string
		applied []entry
		logMs   int64
		now     instant
		base    int64
		gap     time.Duration
		off     time.Duration
	}{
		{name: "the first term of a cluster", now: at(500*hour, 0), base: 500 * hour},
		{
			name: "a follower that takes over", applied: []entry{{100 * hour, at(100*hour+20, time.Hour)}},
			logMs: 100 * hour, now: at(103*hour, 4*time.Hour), base: 103 * hour,
		},
		{
			name:    "its clock jumped meanwhile",
			applied: []entry{{100 * hour, at(100*hour, time.Hour)}, {101 * hour, at(317*hour, 2*time.Hour)}},
			logMs:   101 * hour, now: at(318*hour, 3*time.Hour), base: 102 * hour, off: 216 * time.Hour,
		},
		{
			name: "its clock fell behind", applied: []entry{{100 * hour, at(100*hour, time.Hour)}},
			logMs: 102 * hour, now: at(hour, 4*time.Hour), base: 103 * hour, gap: 102 * time.Hour, off: -102 * time.Hour,
		},
		{
			name:  "a leader's clock was nine days ahead once, and all servers have restarted since",
			logMs: 316 * hour, now: at(100*hour, 0), base: 316 * hour, gap: 216 * time.Hour,
		},
		{
			name: "it caught up on old entries, and the clock is right", applied: []entry{{90 * hour, at(100*hour, time.Second)}},
			logMs: 90 * hour, now: at(101*hour, time.Hour), base: 101 * hour, gap: 11 * time.Hour,
		},
		{name: "all servers were down over night, or the clock is wrong", logMs: 100 * hour, now: at(112*hour, 0), base: 112 * hour,
			gap: 12 * time.Hour},
		{name: "a restart", logMs: 100 * hour, now: at(100*hour+5000, 0), base: 100*hour + 5000},
	} {
		t.Run(c.name, func(t *testing.T) {
			var p Pace
			for _, e := range c.applied {
				p.applied(e.logMs, e.now)
			}
			base, gap, off := p.begin(c.logMs, c.now)
			if base != c.base || gap.long != c.gap || off != c.off {
				t.Errorf("the term begins at %d with a gap of %v and a clock off by %v, want %d, %v and %v",
					base, gap.long, off, c.base, c.gap, c.off)
			}
		})
	}
}

// TestRetentionPassesOverAGap: days on which no server was up do not make runs older.
func TestRetentionPassesOverAGap(t *testing.T) {
	const day = int64(24 * 3600_000)
	h := &history{gap: gap{endMs: 20 * day, long: 9 * 24 * time.Hour}, ended: map[sheaf.RunID]int64{}}
	h.put(finished{"before", 10 * day})
	h.put(finished{"after", 20 * day})
	week := 7 * 24 * time.Hour
	if runs, next := h.due(20*day, 10, week, time.Minute, 10); len(runs) != 0 || next != 6*24*time.Hour {
		t.Errorf("at the end of the gap %v are due, the next after %v", runs, next)
	}
	if runs, next := h.due(26*day, 10, week, time.Minute, 10); len(runs) != 1 || runs[0] != "before" || next != 24*time.Hour {
		t.Errorf("six days later %v are due, the next after %v", runs, next)
	}
}

// TestTokensOutliveAWrongClock: a server starts with a clock that is nine days ahead, which is corrected a minute later.
// Tokens that are valid for some more days must not be deleted meanwhile, nor afterwards, and work again.
func TestTokensOutliveAWrongClock(t *testing.T) {
	const day = int64(24 * 3600_000)
	tokens := func(expireMs ...int64) iter.Seq[*state.Token] {
		return func(yield func(*state.Token) bool) {
			for _, ms := range expireMs {
				if !yield(&state.Token{ExpiresMs: ms}) {
					return
				}
			}
		}
	}
	begin := func(p *Pace, logMs int64, now instant) *Term {
		base, gap, _ := p.begin(logMs, now)
		return &Term{clock: clock{baseMs: base, start: time.Now(), gap: gap}}
	}
	var p Pace
	ahead := instant{wallMs: 109 * day}
	term := begin(&p, 100*day, ahead)
	if wait, some := term.tokensDue(tokens(0, 99*day, 103*day), p.now(ahead)); !some || wait < 2*24*time.Hour {
		t.Errorf("with a clock that is ahead, tokens are deleted after %v", wait)
	}
	p.applied(109*day, ahead) // the log has the wrong time now

	corrected := instant{wallMs: 100*day + 60_000, mono: time.Minute}
	if now := p.now(corrected); now != corrected.wallMs {
		t.Errorf("with a clock that was corrected, tokens expire by the time %d, not %d", now, corrected.wallMs)
	}
	for name, p := range map[string]*Pace{"the next term": &p, "after a restart": new(Pace)} {
		term := begin(p, 109*day+60_000, corrected)
		if wait, some := term.tokensDue(tokens(99*day, 103*day), p.now(corrected)); !some || wait < 2*24*time.Hour {
			t.Errorf("%s: tokens are deleted after %v", name, wait)
		}
		if wait, _ := term.tokensDue(tokens(90*day), p.now(corrected)); wait > 0 {
			t.Errorf("%s: a token that expired long ago is deleted only after %v", name, wait)
		}
	}
}

// TestTokensIgnoreAJump: while a server runs, a jump of its clock ends no token.
func TestTokensIgnoreAJump(t *testing.T) {
	const hour = int64(3600_000)
	var p Pace
	p.applied(100*hour, instant{wallMs: 100 * hour, mono: time.Hour})
	if now := p.now(instant{wallMs: 317 * hour, mono: 2 * time.Hour}); now > 101*hour+trustedSkew.Milliseconds() {
		t.Errorf("after a jump, tokens expire by the time %d", now)
	}
}
