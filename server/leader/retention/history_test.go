package retention

import (
	"fmt"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// finishedAt returns run r<second>, which ended at that second.
func finishedAt(second int) *state.Run {
	return &state.Run{ID: sheaf.RunID(fmt.Sprint("r", second)), Job: &sheaf.Job{}, Status: sheaf.RunSucceeded,
		EndedMs: int64(second) * 1000}
}

// historyWith returns a history of runs r0, r1, … that ended one second apart, starting at second 0.
func historyWith(runs int, policy Policy) *history {
	h := newHistory(state.New(new(state.MemoryChunks)).Snapshot(), policy, clock.Gap{})
	for i := range runs {
		h.add(finishedAt(i))
	}
	return h
}

func TestTakeExpired(t *testing.T) {
	for name, tt := range map[string]struct {
		nowMs  int64
		policy Policy
		limit  int
		want   string
		next   time.Duration
	}{
		"few and young":          {10_000, Policy{MaxRuns: 5, MaxAge: time.Hour}, 9, "[]", time.Hour - 10*time.Second},
		"too many":               {10_000, Policy{MaxRuns: 3, MaxAge: time.Hour}, 9, "[r0 r1]", time.Hour - 8*time.Second},
		"too old":                {12_000, Policy{MaxRuns: 9, MaxAge: 10 * time.Second}, 9, "[r0 r1 r2]", time.Second},
		"more than a batch":      {10_000, Policy{MaxRuns: 1, MaxAge: time.Hour}, 2, "[r0 r1]", 0},
		"too many but too young": {10_000, Policy{MaxRuns: 1, MaxAge: time.Hour, MinAge: 9 * time.Second}, 9, "[r0 r1]", time.Second},
		"all":                    {10_000, Policy{MaxRuns: 9, MaxAge: time.Second}, 9, "[r0 r1 r2 r3 r4]", 0},
	} {
		if runs, next := historyWith(5, tt.policy).takeExpired(tt.nowMs, tt.limit); fmt.Sprint(runs) != tt.want || next != tt.next {
			t.Errorf("%s: got %v and next in %v, want %s and %v", name, runs, next, tt.want, tt.next)
		}
	}
	h := historyWith(3, Policy{MaxRuns: 9, MaxAge: time.Second})
	h.remove("r0")
	if runs, _ := h.takeExpired(1e9, 9); fmt.Sprint(runs) != "[r1 r2]" {
		t.Errorf("after a retry of r0: got %v, want [r1 r2]", runs)
	}
}

// TestGapDoesNotAgeRuns: days on which no server was up do not make runs older.
func TestGapDoesNotAgeRuns(t *testing.T) {
	const day = 24 * time.Hour
	h := historyWith(0, Policy{MaxRuns: 10, MaxAge: 7 * day, MinAge: time.Minute})
	h.gap = clock.Gap{EndMs: 20 * day.Milliseconds(), Length: 9 * day}
	h.insert(finishedRun{"before", 10 * day.Milliseconds()})
	h.insert(finishedRun{"after", 20 * day.Milliseconds()})
	if runs, next := h.takeExpired(20*day.Milliseconds(), 10); len(runs) != 0 || next != 6*day {
		t.Errorf("at the end of the gap: got %v and next in %v, want none and six days", runs, next)
	}
	if runs, next := h.takeExpired(26*day.Milliseconds(), 10); fmt.Sprint(runs) != "[before]" || next != day {
		t.Errorf("six days later: got %v and next in %v, want [before] and one day", runs, next)
	}
}

// TestReinsertionKeepsOrder: runs that return, because they could not be deleted or were unpinned, expire once each, in the order in
// which they ended.
func TestReinsertionKeepsOrder(t *testing.T) {
	h := historyWith(6, Policy{MaxAge: time.Second})
	expect := func(limit int, want string) {
		t.Helper()
		if runs, _ := h.takeExpired(1e9, limit); fmt.Sprint(runs) != want {
			t.Errorf("got %v, want %s", runs, want)
		}
	}
	expect(3, "[r0 r1 r2]")
	h.add(finishedAt(1))
	h.pin(finishedAt(0))
	h.pin(finishedAt(2))
	h.pin(finishedAt(2))
	h.add(finishedAt(2)) // reconciled for another reason
	expect(2, "[r1 r3]")
	h.deleted("r3")
	h.unpin(1e9)
	expect(9, "[r0 r2 r4 r5]")
}

// TestTombstones: a tombstone is removed once it is old and every notified node has deleted the run or disconnected, and not before.
func TestTombstones(t *testing.T) {
	var list tombstones
	for _, id := range []sheaf.RunID{"a", "b", "c"} {
		list.add(&state.Tombstone{Run: id})
	}
	expect := func(age time.Duration, limit int, want string) {
		t.Helper()
		if runs, _ := list.takeExpired(age.Milliseconds(), time.Minute, limit); fmt.Sprint(runs) != want {
			t.Errorf("got %v, want %s", runs, want)
		}
	}
	expect(time.Hour, 9, "[]") // no node was notified
	for _, d := range list.takeUnsent() {
		list.expectAck(d, "n1")
		list.expectAck(d, "n2")
	}
	if got := len(list.takeUnsent()); got != 0 {
		t.Errorf("got %d unsent deletions, want 0", got)
	}
	list.ack("n1", "a", "b", "c")
	expect(time.Hour, 9, "[]")
	list.ack("n2", "b")
	expect(30*time.Second, 9, "[]")
	expect(time.Hour, 9, "[b]")
	list.ackAll("n2")
	expect(time.Hour, 1, "[a]")
	expect(time.Hour, 1, "[c]")
}
