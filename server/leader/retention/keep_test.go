package retention

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

// TestKeep: neither age nor runs of other jobs may evict the runs of a job with keep, and that job must not evict the runs of others.
func TestKeep(t *testing.T) {
	h := historyWith(0, Policy{MaxAge: time.Hour})
	for i, id := range []sheaf.RunID{"a0", "b0", "a1", "b1", "a2", "b2", "a3", "c0"} {
		h.insert(finishedRun{id, int64(i) * 1000})
	}
	lookup := func(id sheaf.RunID) (jobKey, int) {
		return jobKey{"default", string(id[:1])}, map[byte]int{'a': 2}[id[0]]
	}
	for _, tt := range []struct {
		second  int64
		maxRuns int
		minAge  time.Duration
		want    string
		next    time.Duration
	}{
		{second: 10, maxRuns: 3, minAge: 9 * time.Second, want: "[a0 b0]", next: time.Second}, // a1 is too young
		{second: 12, maxRuns: 3, minAge: 9 * time.Second, want: "[a1]", next: time.Hour - 9*time.Second},
		{second: 1e6, maxRuns: 3, want: "[b1 b2 c0]"}, // too old
		{second: 1e9, maxRuns: 0, want: "[]"},
	} {
		h.MaxRuns, h.MinAge = tt.maxRuns, tt.minAge
		if runs, next := h.takeExpiredByJob(tt.second*1000, 9, lookup); fmt.Sprint(runs) != tt.want || next != tt.next {
			t.Errorf("at second %d: got %v and next in %v, want %s and %v", tt.second, runs, next, tt.want, tt.next)
		}
	}
}

// TestWithoutKeep: if no job has keep, both ways to find expired runs agree.
func TestWithoutKeep(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		seconds := func(label string) time.Duration {
			return time.Duration(rapid.IntRange(0, 20).Draw(t, label)) * time.Second
		}
		n := rapid.IntRange(0, 9).Draw(t, "runs")
		a, b := historyWith(n, Policy{}), historyWith(n, Policy{})
		for range 3 {
			nowMs, limit := seconds("now").Milliseconds(), rapid.IntRange(1, 9).Draw(t, "limit")
			a.Policy = Policy{MaxRuns: rapid.IntRange(0, 9).Draw(t, "MaxRuns"), MaxAge: seconds("MaxAge"), MinAge: seconds("MinAge")}
			b.Policy = a.Policy
			want, wantNext := a.takeExpired(nowMs, limit)
			got, gotNext := b.takeExpiredByJob(nowMs, limit, func(sheaf.RunID) (jobKey, int) { return jobKey{}, 0 })
			if !slices.Equal(got, want) || len(want) < limit && gotNext != wantNext {
				t.Fatalf("got %v and next in %v, want %v and %v", got, gotNext, want, wantNext)
			}
		}
	})
}
