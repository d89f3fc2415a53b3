package retention

import (
	"fmt"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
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
		need := &wire.Crowded{Bytes: uint64(tt.excess) * 10}
		for _, id := range runs {
			need.Runs = append(need.Runs, &wire.Kept{Run: string(id), Bytes: 10})
		}
		got = newHistory().takeToFree(10_000, need, 9, byFirstLetter)
		if fmt.Sprint(got) != tt.want {
			t.Errorf("full disk, %+v: got %v", tt, got)
		}
	}
}

// TestUnfinishedRunsCountOnAFullDisk: a run that filled the disk deleted another team's result, because it had not finished.
func TestUnfinishedRunsCountOnAFullDisk(t *testing.T) {
	for unfinished, want := range map[uint64]string{70: "[]", 10: "[b0]"} {
		h := historyWith(0, Policy{MaxRuns: 9, MaxAge: time.Hour})
		h.insert(finishedRun{"b0", 0})
		need := &wire.Crowded{Bytes: 5, Runs: []*wire.Kept{{Run: "a0", Bytes: unfinished}, {Run: "b0", Bytes: 20}}}
		got := h.takeToFree(10_000, need, 9, byFirstLetter)
		if fmt.Sprint(got) != want {
			t.Errorf("beside an unfinished run of %d bytes: got %v, want %s", unfinished, got, want)
		}
	}
}

func byFirstLetter(id sheaf.RunID) storedRun {
	return storedRun{namespace: string(id[:1]), isOnNode: true}
}
