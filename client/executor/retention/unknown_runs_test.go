package retention

import (
	"maps"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// TestUnknownRunsExpire: the time of an unknown run starts when the servers first report it. It starts again
// if they know the run in between.
func TestUnknownRunsExpire(t *testing.T) {
	now := time.Now()
	u := timers{remaining: map[sheaf.RunID]time.Duration{}, updated: now}
	list := func(ids ...sheaf.RunID) (int, bool) {
		u.listed = map[sheaf.RunID]bool{}
		for _, id := range ids {
			u.listed[id] = true
		}
		return u.reconcile(now)
	}
	if added, changed := list("a", "b"); added != 2 || !changed {
		t.Errorf("got %d added, changed %v; want 2, true", added, changed)
	}
	now = now.Add(unknownRunTTL - time.Hour)
	if expired := u.advance(now); expired != nil {
		t.Errorf("got %v expired, want none", expired)
	}
	if added, changed := list("a", "b"); added != 0 || changed {
		t.Errorf("same list: got %d added, changed %v; want 0, false", added, changed)
	}
	if added, changed := list("a"); added != 0 || !changed {
		t.Errorf("run known again: got %d added, changed %v; want 0, true", added, changed)
	}
	list("a", "b")
	now = now.Add(time.Hour)
	if expired := u.advance(now); len(expired) != 1 || expired[0] != "a" {
		t.Errorf("got %v expired, want a", expired)
	}
	if want := map[sheaf.RunID]time.Duration{"b": unknownRunTTL - time.Hour}; !maps.Equal(u.remaining, want) {
		t.Errorf("got %v remaining, want %v", u.remaining, want)
	}
}

// A client that had been disconnected for a week deleted the results of a newly unknown run at its next tick.
func TestUnknownRunAfterOutage(t *testing.T) {
	start := time.Now()
	u := timers{remaining: map[sheaf.RunID]time.Duration{}, updated: start, listed: map[sheaf.RunID]bool{"a": true}}
	reconnected := start.Add(2 * unknownRunTTL)
	u.reconcile(reconnected)
	if expired := u.advance(reconnected.Add(unknownRunTTL - time.Hour)); expired != nil {
		t.Errorf("got %v expired, want none", expired)
	}
}
