package quota

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestShortages: another namespace runs one core on each of two nodes of four, and an execution of four cores waits.
func TestShortages(t *testing.T) {
	var nodes []*sheaf.Node
	for _, id := range []sheaf.NodeID{"a", "b"} {
		nodes = append(nodes, &sheaf.Node{ID: id, Resources: sheaf.Resources{CPU: 10000},
			Attributes: map[string]string{sheaf.CoreMHzAttribute: "2500"}})
	}
	for _, tt := range []struct {
		own, other int64 // guarantees
		want       string
	}{{4000, 2000, "at most 75% of the 4 cores"}, {4000, 1000, ""}, {3000, 2000, ""}} {
		quotas := map[string]state.Quota{"own": {Guarantee: state.Amounts{state.Cores: tt.own}},
			"other": {Guarantee: state.Amounts{state.Cores: tt.other}}}
		runs := []*Run{
			{ID: "wide", Namespace: "own", Resources: sheaf.Resources{Cores: 4}, Queued: map[sheaf.NodeID]int{"a": 1},
				Slots: func() map[sheaf.NodeID]int { return map[sheaf.NodeID]int{"a": 1, "b": 1} }},
			{Namespace: "other", Resources: sheaf.Resources{Cores: 1}, Running: []Execution{{Node: "a"}, {Node: "b"}}},
		}
		Claim(quotas, nodes, runs)
		if got := Shortages(quotas, nodes, runs)["wide"]; !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
