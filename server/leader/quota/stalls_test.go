package quota

import (
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestDivider: executions that were queued where they could not start kept the limit from those that could.
func TestDivider(t *testing.T) {
	run := func(id sheaf.RunID, cores int64, assigned, startable int) Demand {
		return Demand{Run: id, Need: state.Amounts{state.Cores: cores}, Weight: 1, Assigned: assigned,
			Executions: func() int { return 99 }, Startable: func() int { return startable }}
	}
	small := run("small", 1, 4, 4)
	var d Divider
	for _, tt := range []struct {
		name    string
		now     int64
		stalled bool
		runs    []Demand
		want    []int
	}{
		{"nothing has stalled", 0, false, []Demand{run("big", 2, 2, 0), run("small", 1, 0, 4)}, []int{1, 2}},
		{"what can start comes first", 1, true, []Demand{run("big", 2, 2, 0), run("small", 1, 0, 4)}, []int{0, 4}},
		{"also after the retraction", 2, false, []Demand{run("big", 2, 0, 0), small}, []int{0, 4}},
		{"a turn to queue", 11, false, []Demand{run("big", 2, 0, 0), small}, []int{1, 2}},
		{"which a stall does not end", 13, true, []Demand{run("big", 2, 1, 0), small}, []int{1, 2}},
		{"but time does", 14, true, []Demand{run("big", 2, 1, 0), small}, []int{0, 4}},
		{"a longer one, before older runs", 81, false, []Demand{small, run("big", 4, 0, 0)}, []int{0, 1}},
		{"which lasts when space appears", 82, false, []Demand{small, run("big", 4, 0, 1)}, []int{0, 1}},
		{"it has started", 83, false, []Demand{run("big", 2, 1, 1), small}, []int{1, 2}},
		{"the rest may be queued", 84, true, []Demand{run("big", 2, 2, 0), run("small", 1, 0, 1)}, []int{1, 2}},
		{"alone it keeps all", 85, true, []Demand{run("big", 2, 2, 0)}, []int{2}},
	} {
		got, _ := d.Divide(state.Amounts{state.Cores: 4}, tt.runs, tt.stalled, time.Unix(tt.now, 0))
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}
