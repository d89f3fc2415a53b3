package nodehealth

import (
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/sheaf"
)

// TestFailuresOutlastTheirRun: failures that a node caused, or later turned out to have caused, are remembered after their run has
// ended. Results with other verdicts do not count.
func TestFailuresOutlastTheirRun(t *testing.T) {
	const committed, recorded, superseded = wire.Verdict_VERDICT_COMMITTED, wire.Verdict_VERDICT_RECORDED, wire.Verdict_VERDICT_SUPERSEDED
	m := NewMonitor(control.Env{}, nil)
	report := func(node string, first, n uint32, kind sheaf.FailureKind, verdict wire.Verdict) (woken bool) {
		results, answers := &wire.Results{Run: "r", Node: node}, &wire.Answers{}
		for p := first; p < first+n; p++ {
			results.Partition, results.Attempt = append(results.Partition, p), append(results.Attempt, 1)
			results.Failure, answers.Verdict = append(results.Failure, byte(kind)), append(answers.Verdict, byte(verdict))
		}
		m.Ended(results, answers, time.Now())
		select {
		case <-m.Woken():
			return true
		default:
			return false
		}
	}
	for _, node := range []string{"a", "b", "c", "d", "e", "f"} {
		report(node, 100, 20, sheaf.FailNone, committed)
	}
	for _, tt := range []struct {
		node    string
		kind    sheaf.FailureKind
		verdict wire.Verdict
		counted bool
	}{
		{"a", sheaf.FailStage, recorded, true},
		{"b", sheaf.FailExit, recorded, false}, // not yet
		{"c", sheaf.FailDriver, superseded, false},
		{"d", sheaf.FailPrepare, recorded, true}, // one failure for all executions that waited for it
	} {
		if got := report(tt.node, 0, 15, tt.kind, tt.verdict); got != tt.counted {
			t.Errorf("%v with verdict %v on node %s: got counted %v, want %v", tt.kind, tt.verdict, tt.node, got, tt.counted)
		}
	}
	if !report("e", 0, 15, sheaf.FailNone, committed) {
		t.Error("failures of partitions that succeeded elsewhere: got counted false, want true")
	}
	m.Forget("r")
	if got := m.Avoided(); len(got) != 2 || !strings.Contains(got["a"].Reason, "15 failed") ||
		!strings.Contains(got["b"].Reason, "15 failed") {
		t.Errorf("got %+v, want a and b with 15 failures each", got)
	}
	m.NodeLost("a")
	for range 9 {
		m.PrepareFailed("s", "d")
		m.PrepareFailed("s", "region.us") // for example by the quota of one namespace
		m.Forget("s")
	}
	got := m.Avoided()
	if len(got) != 3 || !strings.Contains(got["a"].Reason, "was lost") || !strings.Contains(got["d"].Reason, "could not be prepared") {
		t.Errorf("got %+v, want a as lost, b, and d for failing to prepare", got)
	}
}
