package placement

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestSummaryBesideIdlePod: an idle pod of another shape hid why the needed one was pending.
func TestSummaryBesideIdlePod(t *testing.T) {
	s := sheaf.PoolStatus{Pool: sheaf.Pool{Max: 9, Launcher: &sheaf.PoolLauncher{Kind: "kubernetes"}}, Desired: 1,
		Nodes: []sheaf.PoolMember{{Name: "idle"}}, Report: &sheaf.LauncherReport{Queued: 1, Message: "Insufficient cpu"}}
	if got := summarizePool(s); !strings.Contains(got, "Insufficient cpu") {
		t.Errorf("got %q, want the reason", got)
	}
}
