package statedb

import (
	"encoding/json"
	"testing"
	"time"
)

// TestStartAfterAJump: the wall clock jumps while no agent runs. The timeout of an execution that outlives it must
// neither fire nor get longer.
func TestStartAfterAJump(t *testing.T) {
	noon := time.Date(2026, 1, 10, 12, 0, 0, 0, time.UTC)
	written := newStart(noon, clockReading{noon.Add(time.Minute), "boot", time.Hour})
	encoded, err := json.Marshal(Execution{Run: "r", Start: written})
	if err != nil {
		t.Fatal(err)
	}
	var e Execution
	if err := json.Unmarshal(encoded, &e); err != nil {
		t.Fatal(err)
	}
	for _, jump := range []time.Duration{0, time.Hour, -time.Hour, 9 * 24 * time.Hour, -9 * 24 * time.Hour} {
		m := clockReading{noon.Add(3*time.Minute + jump), "boot", time.Hour + 2*time.Minute}
		if age := m.now.Sub(e.timeAt(m)); age != 3*time.Minute {
			t.Errorf("clock jump of %v: got age %v, want 3m", jump, age)
		}
	}
	if got := e.timeAt(clockReading{noon.Add(time.Hour), "another boot", time.Minute}); !got.Equal(noon) {
		t.Errorf("after a reboot: got start %v, want noon", got)
	}
	var old Execution
	if err := json.Unmarshal([]byte(`{"run":"r","started":"2026-01-10T12:00:00Z"}`), &old); err != nil {
		t.Fatal(err)
	}
	if got := old.timeAt(clockReading{noon.Add(time.Hour), "boot", time.Hour}); !got.Equal(noon) {
		t.Errorf("state of an older version: got start %v, want noon", got)
	}
}
