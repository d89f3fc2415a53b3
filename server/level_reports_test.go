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
	current := map[string]uint32{"b": 1, "c": 0}
	request := func(_ context.Context, address string) {
		if supported, up := current[address]; up {
			l.record(address, supported)
		}
	}
	expect := func(name string, want uint32, wantCount int) <-chan struct{} {
		t.Helper()
		count = 0
		got, changed := l.confirmedLevel(t.Context(), 0, others, func(ctx context.Context, address string) {
			l.mu.Lock()
			count++
			l.mu.Unlock()
			request(ctx, address)
		})
		if got != want || count != wantCount {
			t.Errorf("%s: got level %d after %d queries, want %d after %d", name, got, count, want, wantCount)
		}
		return changed
	}
	expect("without reports", 0, 0)
	l.record("b", 1)
	changed := expect("with one report", 0, 0)
	l.record("c", 1) // and then c goes back
	<-changed
	changed = expect("when one has gone back", 0, 2)
	current["c"] = 1
	l.record("c", 1)
	<-changed
	delete(current, "b")
	expect("while one is down", 1, 2)
}
