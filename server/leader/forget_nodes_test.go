package leader

import (
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func TestExpiredNodes(t *testing.T) {
	store := state.New(&state.MemoryChunks{})
	txn := store.Begin(1, 0)
	txn.SetLevel(level.Pools)
	for _, n := range []sheaf.Node{
		{ID: "disabled", Status: sheaf.NodeDown}, {ID: "empty", Status: sheaf.NodeDown, Eligible: true},
		{ID: "ready", Status: sheaf.NodeReady, Eligible: true, Transient: &sheaf.NodeTransient{}},
		{ID: "spot", Status: sheaf.NodeDown, Transient: &sheaf.NodeTransient{}}, {ID: "storing", Status: sheaf.NodeDown, Eligible: true},
	} {
		txn.PutNode(&state.Node{Node: n})
	}
	txn.InsertRun(&state.Run{ID: "r", Job: &sheaf.Job{}, Status: sheaf.RunSucceeded, Result: state.Result{Sealed: true, Node: 5}})
	txn.Commit()
	for age, want := range map[time.Duration]string{9 * time.Minute: "", 10 * time.Minute: "spot", 7 * 24 * time.Hour: "empty spot"} {
		var ids []string
		for _, n := range expiredNodes(store.Snapshot(), age.Milliseconds()) {
			ids = append(ids, string(n.ID))
		}
		if got := strings.Join(ids, " "); got != want {
			t.Errorf("after %v: got %q, want %q", age, got, want)
		}
	}
}
