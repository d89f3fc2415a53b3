package placement

import (
	"fmt"
	"testing"

	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

// TestTrimLocal: the quota of the home limits only what its own nodes run.
func TestTrimLocal(t *testing.T) {
	plan := []scheduler.Placement{
		{Node: "a", Partitions: sheaf.Ranges{{First: 0, Last: 1}, {First: 4, Last: 9}}},
		{Node: "b", Partitions: sheaf.Ranges{{First: 10, Last: 10}}},
		{Node: sheaf.RegionNode("eu"), Partitions: sheaf.Ranges{{First: 11, Last: 99}}},
	}
	for limit, want := range map[int]string{0: "89 true", 2: "89 1 1 true", 5: "89 1 4 true", 9: "89 1 8 false"} {
		kept, trimmed := trimLocal(plan, limit)
		got := ""
		for _, p := range kept {
			got += fmt.Sprint(p.Partitions.Len(), " ")
		}
		if got += fmt.Sprint(trimmed); got != want {
			t.Errorf("limit %d: got %q, want %q", limit, got, want)
		}
	}
}
