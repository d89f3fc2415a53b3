package leader

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestKeep: runs of other jobs must not push out the runs of a job with keep, nor age; and that job must not push out others'.
func TestKeep(t *testing.T) {
	h := newHistory(state.New(new(state.MemoryChunks)).Snapshot(), gap{})
	for i, id := range []string{"a0", "b0", "a1", "b1", "a2", "b2", "a3", "c0"} {
		h.add(&state.Run{ID: sheaf.RunID(id), Status: sheaf.RunSucceeded, EndedMs: int64(i) * 1000})
	}
	of := func(id sheaf.RunID) (jobName, int) {
		if strings.HasPrefix(string(id), "a") {
			return jobName{"default", "a"}, 2
		}
		return jobName{}, 0
	}
	for _, c := range []struct {
		at    int64
		keep  int
		least time.Duration
		want  string
		next  time.Duration
	}{
		{at: 10, keep: 3, least: 9 * time.Second, want: "[a0 b0]", next: time.Second}, // a1 is young
		{at: 12, keep: 3, least: 9 * time.Second, want: "[a1]", next: time.Hour - 9*time.Second},
		{at: 1e6, keep: 3, want: "[b1 b2 c0]"}, // too old
		{at: 1e9, keep: 0, want: "[]"},
	} {
		runs, next := h.dueWithin(c.at*1000, c.keep, time.Hour, c.least, 9, of)
		if got := fmt.Sprint(runs); got != c.want || next != c.next {
			t.Errorf("after %d s: %s and again in %v; want %s and %v", c.at, got, next, c.want, c.next)
		}
	}
}

// TestKeepOfNone: without a job that has keep, both ways to find due runs agree.
func TestKeepOfNone(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(0, 9).Draw(t, "runs")
		a, b := ended(n), ended(n)
		for range 3 {
			at, keep, most := rapid.Int64Range(0, 20).Draw(t, "at")*1000, rapid.IntRange(0, 9).Draw(t, "keep"),
				rapid.IntRange(1, 9).Draw(t, "most")
			age, least := rapid.IntRange(0, 20).Draw(t, "age"), rapid.IntRange(0, 20).Draw(t, "least")
			one, next := a.due(at, keep, time.Duration(age)*time.Second, time.Duration(least)*time.Second, most)
			two, again := b.dueWithin(at, keep, time.Duration(age)*time.Second, time.Duration(least)*time.Second, most,
				func(sheaf.RunID) (jobName, int) { return jobName{}, 0 })
			if fmt.Sprint(one) != fmt.Sprint(two) || len(one) < most && next != again {
				t.Fatalf("%v and %v; %v and %v", one, two, next, again)
			}
		}
	})
}
