package httpapi

import (
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// TestGridSince: a reader that applies only the changes has the same grid as one that reads every row.
func TestGridSince(t *testing.T) {
	const n = 3000
	random := seeded.Rand(1, 2)
	for _, by := range []string{"state", "duration"} {
		run := &state.Run{Partitions: table.New(n)}
		shown, known, skipped := make([]byte, n), uint64(0), 0
		for index := uint64(1); index < 400; index++ {
			edit, first := run.Partitions.Edit(), random.IntN(n)
			last := min(first+random.IntN(700), n-1)
			switch random.IntN(6) {
			case 0:
				run.Stop = []state.StopReason{state.StopNone, state.StopCancelled}[random.IntN(2)]
			case 1:
				edit.Transition(first, last, table.Set(sheaf.PartitionFailed), sheaf.PartitionPending, true)
			case 2:
				edit.Set(first, table.Row{State: sheaf.PartitionAssigned})
			default:
				for i := first; i <= last; i++ {
					edit.Set(i,
						table.Row{State: sheaf.PartitionSucceeded + sheaf.PartitionState(random.IntN(2)), DurationMs: random.Uint32N(99)})
				}
			}
			edit.Stamp(index)
			if run.Partitions = edit.Table(); random.IntN(3) == 0 {
				continue
			}
			var out cells
			rowCells(&out, run, cellFuncs[by], sheaf.Ranges{{First: first, Last: last}}, known)
			known = index
			for i, c := range out.flush() {
				if c == unchangedCell {
					skipped++
				} else {
					shown[i] = c
				}
			}
			for i := range n {
				if want := cellAt(run.Row(i), by, first <= i && i <= last); shown[i] != want {
					t.Fatalf("by %s at index %d: partition %d: got %c, want %c", by, index, i, shown[i], want)
				}
			}
		}
		if skipped == 0 {
			t.Errorf("by %s: got every cell each time, want unchanged ones skipped", by)
		}
	}
}

func cellAt(row table.Row, by string, reported bool) byte {
	switch {
	case by != "state":
		return firstCell + cellFuncs[by](row)
	case reported && row.State == sheaf.PartitionAssigned:
		return firstCell + byte(sheaf.PartitionRunning)
	}
	return firstCell + byte(row.State)
}
