package reuse

import (
	"testing"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestRerunInvalidatesEarlierRuns guards against a run that mixed the outputs of an unfinished rerun with those before it.
func TestRerunInvalidatesEarlierRuns(t *testing.T) {
	w, reads := newFixture(), []string{"a", "b"}
	w.run("old", "task", reads, func(int) bool { return true })
	w.run("rerun", "task", reads, func(i int) bool { return i == 0 })
	w.change(func(txn *state.Txn) { txn.Run("rerun").Change().Rerun = true })
	w.run("new", "task", reads, func(int) bool { return false })
	snap := w.store.Snapshot()
	var got [2]sheaf.RunID
	err := Compare(t.Context(), w.store, snap, alwaysComplete, snap.Run("new"), func(found []Match) error {
		for _, m := range found {
			for i := range m.Count {
				got[m.First+i] = m.Source.ID
			}
		}
		return nil
	})
	if want := [2]sheaf.RunID{"rerun", ""}; err != nil || got != want {
		t.Errorf("got the sources %q, %v; want %q", got, err, want)
	}
}
