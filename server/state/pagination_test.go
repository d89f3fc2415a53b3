package state_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestPagesOfRuns checks that pages start at the requested ID, also at IDs that no run has anymore, and that none leaves out a run.
func TestPagesOfRuns(t *testing.T) {
	s := newStore(t, &state.MemoryChunks{}, 120).Snapshot() // r1 begins r10 and r100
	var ids []string
	for r := range s.Runs() {
		ids = append(ids, string(r.ID))
	}
	for _, prefix := range []string{"", "r", "r1", "r11", "r119", "s", "a"} {
		for _, from := range append([]string{"", "a", "r1-", "r10a", "r9999", "z"}, ids...) {
			for _, reverse := range []bool{false, true} {
				var want, got []string
				for _, id := range ids {
					if strings.HasPrefix(id, prefix) && (from == "" || !reverse && id >= from || reverse && id <= from) {
						want = append(want, id)
					}
				}
				if reverse {
					slices.Reverse(want)
				}
				for r := range s.RunsFrom(prefix, sheaf.RunID(from), reverse) {
					got = append(got, string(r.ID))
				}
				if !slices.Equal(got, want) {
					t.Errorf("prefix %q from %q, reverse %v: got %v, want %v", prefix, from, reverse, got, want)
				}
			}
		}
	}
}
