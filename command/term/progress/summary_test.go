package progress

import (
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// TestStatusListsLongPartitions: a partition was called slow as soon as it had started.
func TestStatusListsLongPartitions(t *testing.T) {
	old, recent := time.Now().Add(-time.Hour), time.Now().Add(-1200*time.Millisecond)
	s := sheaf.RunSummary{RunStub: sheaf.RunStub{ID: "r", Status: sheaf.RunRunning},
		Slowest: []sheaf.Partition{{Index: 3, Node: "a", Started: &old}, {Index: 4, Node: "b", Started: &recent}}}
	var out strings.Builder
	PrintStatus(&output.UI{Stdout: &out, Stderr: &out}, s, "r", func(id sheaf.NodeID) string { return "node " + string(id) })
	if got := out.String(); !strings.Contains(got, "longest: r/3 running for 1h") || !strings.Contains(got, " on node a\n") ||
		strings.Contains(got, "r/4") {
		t.Errorf("got %q, want only partition 3, with its node", got)
	}
}

func TestTotalsNamePreemptions(t *testing.T) {
	var got strings.Builder
	printTotals(&got, sheaf.RunStub{Totals: &sheaf.UsageTotals{Attempts: 8, Preempted: 2}})
	if want := "total: 8 attempts (2 preempted), "; !strings.HasPrefix(got.String(), want) {
		t.Errorf("got %q, want %q", got.String(), want)
	}
}
