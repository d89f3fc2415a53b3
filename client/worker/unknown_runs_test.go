package worker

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
	u := unknownRuns{remaining: map[sheaf.RunID]time.Duration{}, updated: now}
	list := func(ids ...sheaf.RunID) (int, bool) {
		u.listed = map[sheaf.RunID]bool{}
		for _, id := range ids {
			u.listed[id] = true
		}
		return u.reconcile()
	}
	if added, changed := list("a", "b"); added != 2 || !changed {
		t.Errorf("%d were added, changed %v", added, changed)
	}
	now = now.Add(unknownRunTTL - time.Hour)
	if over := u.advance(now); over != nil {
		t.Errorf("%v are deleted too early", over)
	}
	if added, changed := list("a", "b"); added != 0 || changed {
		t.Errorf("a list that repeats itself adds %d, changed %v", added, changed)
	}
	if added, changed := list("a"); added != 0 || !changed {
		t.Errorf("a run that is known again adds %d, changed %v", added, changed)
	}
	list("a", "b")
	now = now.Add(time.Hour)
	if over := u.advance(now); len(over) != 1 || over[0] != "a" {
		t.Errorf("%v are deleted, want a", over)
	}
	if want := map[sheaf.RunID]time.Duration{"b": unknownRunTTL - time.Hour}; !maps.Equal(u.remaining, want) {
		t.Errorf("left are %v, want %v", u.remaining, want)
	}
}
