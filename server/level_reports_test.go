package server

import (
	"context"
	"testing"
)

// TestLevelIsConfirmed: a server that goes back to an earlier version after its last report holds the level back. One
// that is down counts with its last report.
func TestLevelIsConfirmed(t *testing.T) {
	others, count := []string{"b", "c"}, 0
	l := newLevelTracker(1)
	now := map[string]uint32{"b": 1, "c": 0}
	request := func(_ context.Context, address string) {
		if supported, up := now[address]; up {
			l.record(address, supported)
		}
	}
	expect := func(name string, want uint32, questions int) <-chan struct{} {
		t.Helper()
		count = 0
		limit, changed := l.confirmedLevel(t.Context(), 0, others, func(ctx context.Context, address string) {
			l.mu.Lock()
			count++
			l.mu.Unlock()
			request(ctx, address)
		})
		if limit != want || count != questions {
			t.Errorf("%s: level %d after %d questions, not %d after %d", name, limit, count, want, questions)
		}
		return changed
	}
	expect("without reports", 0, 0)
	l.record("b", 1)
	changed := expect("with one report", 0, 0)
	l.record("c", 1) // and then c goes back
	<-changed
	changed = expect("when one has gone back", 0, 2)
	now["c"] = 1
	l.record("c", 1)
	<-changed
	delete(now, "b")
	expect("while one is down", 1, 2)
}
