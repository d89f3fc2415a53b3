package retention

import (
	"fmt"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// TestLargestNamespaceLosesRuns: the many runs of one team deleted the only result of another. The first letter of a run is its namespace.
func TestLargestNamespaceLosesRuns(t *testing.T) {
	runs := []sheaf.RunID{"a0", "b0", "b1", "c0", "b2"}
	for _, tt := range []struct {
		excess int
		minAge time.Duration
		want   string
	}{{1, 0, "[b0]"}, {2, 0, "[b0 b1]"}, {2, 9 * time.Second, "[b0]"}, {1, 10 * time.Second, "[]"}} {
		newHistory := func() *history {
			h := historyWith(0, Policy{MaxRuns: len(runs) - tt.excess, MaxAge: time.Hour, MinAge: tt.minAge})
			for i, id := range runs {
				h.insert(finishedRun{id, int64(i) * 1000})
			}
			return h
		}
		got, _ := newHistory().takeExpiredByJob(10_000, 9, func(id sheaf.RunID) (jobKey, int) { return jobKey{string(id[:1]), "job"}, 0 })
		if fmt.Sprint(got) != tt.want {
			t.Errorf("too many runs, %+v: got %v", tt, got)
		}
	}
}
