package copier

import (
	"testing"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

func (w *world) wantLost(want int) {
	w.t.Helper()
	if got := FindLosses(w.snap()); got.Runs != want || len(got.Named) != want || want > 0 && got.Named[0].ID != "r" {
		w.t.Fatalf("got %+v, want %d lost runs", got, want)
	}
}

func TestResultWithoutCopyIsLost(t *testing.T) {
	w := newCopiedWorld(t, "c x 1")
	w.wantLost(0)
	w.apply(&fsm.NodeLost{Node: "a", Session: 1})
	w.wantLost(0)
	w.apply(&fsm.NodeLost{Node: "b", Session: 1})
	w.wantLost(1)

	w.index++
	txn := w.machine.Store().Begin(w.index, w.nowMs)
	txn.Run("r").Change().Result = state.Result{Expired: true}
	txn.Commit()
	w.wantLost(0)
}

func TestOnlyCopyIsLost(t *testing.T) {
	w := newWorld(t, `,"copies":1`, "a x 1")
	w.wantLost(0)
	w.apply(&fsm.NodeLost{Node: "a", Session: 1})
	w.wantLost(1)
}
