package fsm_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestMonthsOrderSlicesFromTheirLevel: old logs replay as before, and a snapshot has the same order as the state that it was taken of.
func TestMonthsOrderSlicesFromTheirLevel(t *testing.T) {
	m, index := fsm.New(state.New(new(state.MemoryChunks))), uint64(0)
	apply := func(body fsm.Body) {
		index++
		entry, _ := fsm.Encode(fsm.NewCommand(body))
		if reply, err := m.Apply(index, entry); err != nil || reply.Err != nil {
			t.Fatal(err, reply.Err)
		}
	}
	dates := func(s *state.Store) (all string) {
		for _, slice := range s.Snapshot().Standing("default", "j").Slices.All {
			all += fmt.Sprintf("(%s)", slice.Date)
		}
		return all
	}
	check := func(want string) {
		t.Helper()
		var saved bytes.Buffer
		restored := state.New(new(state.MemoryChunks))
		if err := m.Store().Snapshot().Persist(&saved, new(state.MemoryChunks)); err != nil {
			t.Fatal(err)
		}
		if err := restored.Restore(&saved); err != nil || dates(m.Store()) != want || dates(restored) != want {
			t.Errorf("got %s, and %s, %v from a snapshot, want %s", dates(m.Store()), dates(restored), err, want)
		}
	}
	skip := func(month string) {
		apply(&fsm.SkipSlice{Namespace: "default", Name: "j", Slice: fsm.NewSliceRecord(sheaf.Params{"month": month}, nil)})
	}
	apply(&fsm.RaiseLevel{Level: level.Samples})
	apply(&fsm.WriteStanding{Namespace: "default", Name: "j", JobJson: []byte(`{"name":"j","namespace":"default","count":1,
		"on_request":true,"retry":{"attempts":1},"task":{"driver":"mock"},"parameters":[{"name":"month"}]}`)})
	skip("2026-11")
	skip("2026-09")
	skip("20261201")
	check("()()()")
	apply(&fsm.RaiseLevel{Level: level.Months})
	skip("2026-10")
	check("(2026-09)(2026-10)(2026-11)(2026-12-01)")
}
