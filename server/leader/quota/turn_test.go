package quota

import (
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestTurn: an execution as large as the limit waited for as long as an older run had small ones.
func TestTurn(t *testing.T) {
	run := func(id sheaf.RunID, cores int64, weight, assigned, executions int) Demand {
		return Demand{Run: id, Need: state.Amounts{state.Cores: cores}, Weight: weight, Assigned: assigned,
			Executions: func() int { return executions }}
	}
	small, wide, second := run("small", 1, 1, 4, 99), run("wide", 4, 1, 0, 9), run("second", 4, 1, 0, 9)
	var turn Turn
	for _, tt := range []struct {
		name      string
		now, next float64 // seconds
		runs      []Demand
		want      []int
	}{
		{"it waits", 0, 10, []Demand{small, wide}, []int{4, 0}},
		{"a reservation", 10, 2.5, []Demand{small, wide}, []int{0, 1}},
		{"which ends", 13, 7, []Demand{small, wide}, []int{4, 0}},
		{"a longer one, and it keeps its turn", 80, 20, []Demand{small, second, wide}, []int{0, 0, 1}},
		{"a higher priority comes first", 81, 19, []Demand{run("high", 1, 2, 1, 1), small, wide}, []int{1, 3, 0}},
		{"placed, so the next one waits", 82, 10, []Demand{small, run("wide", 4, 1, 1, 9), second}, []int{4, 0, 0}},
		{"the rest is used", 92, 2.5, []Demand{run("a", 2, 1, 2, 9), small, run("second", 3, 1, 0, 9)}, []int{0, 1, 1}},
		{"equal sizes keep their order", 93, 0, []Demand{wide, second}, []int{1, 0}},
		{"nothing to place", 94, 0, []Demand{small, run("held", 4, 1, 0, 0)}, []int{4, 0}},
		{"it never fits", 95, 0, []Demand{small, run("huge", 5, 1, 0, 1)}, []int{4, 0}},
	} {
		got, next := turn.Divide(state.Amounts{state.Cores: 4}, tt.runs, time.Unix(int64(tt.now), 0))
		if !slices.Equal(got, tt.want) || next.Seconds() != tt.next {
			t.Errorf("%s: got %v for %v, want %v for %v s", tt.name, got, next, tt.want, tt.next)
		}
	}
}
