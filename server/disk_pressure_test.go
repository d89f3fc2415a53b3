package server_test

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/sheaf"
)

// TestDiskPressure: the leader relieves a node with a full disk by deleting its oldest finished run. The node cannot
// cause the deletion of active runs, or of runs on other nodes. Data of runs that were already deleted goes too, and
// counts.
func TestDiskPressure(t *testing.T) {
	h := startHost(t, "", "", func(c *server.Config) {
		c.Retention = server.Retention{MinAge: time.Millisecond}
	})
	newFakeClient(t, h, "b", succeed).connect(nil)
	h.submit(t, "elsewhere", job())
	h.awaitStatus(t, "elsewhere", sheaf.RunSucceeded)
	if _, err := h.SetEligible(t.Context(), "b", false); err != nil {
		t.Fatal(err)
	}
	f := newFakeClient(t, h, "a", func(w execution) sheaf.Outcome {
		if w.run == "live" && w.partition == 1 {
			return 0
		}
		return sheaf.OutcomeSucceeded
	}).connect(nil)
	h.submit(t, "live", job(count(2)))
	f.await("work of the live run", func() bool { return len(f.assigned) == 2 })
	for _, id := range []sheaf.RunID{"first", "second"} {
		h.submit(t, id, job())
		h.awaitStatus(t, id, sheaf.RunSucceeded)
	}
	request := &wire.Crowded{Bytes: 2} // the deleted run accounts for one of them
	for _, run := range []string{"elsewhere", "live", "second", "first", "unheard-of"} {
		request.Runs = append(request.Runs, &wire.Kept{Run: run, Bytes: 1, Files: 1})
	}
	f.out <- &wire.FromClient{Body: &wire.FromClient_Crowded{Crowded: request}}
	f.await("the deletion", func() bool { return f.ended["first"] && f.ended["unheard-of"] })
	snap := h.Snapshot()
	if snap.Run("first") != nil || snap.Tombstone("first") == nil {
		t.Errorf("oldest run: got %v and tombstone %v, want only a tombstone", snap.Run("first"), snap.Tombstone("first"))
	}
	for _, id := range []sheaf.RunID{"elsewhere", "live", "second"} {
		if snap.Run(id) == nil {
			t.Errorf("got run %s deleted, want it kept", id)
		}
	}
	// If the node needs all its space, only its other finished run is deleted.
	request.Bytes = 1 << 60
	f.out <- &wire.FromClient{Body: &wire.FromClient_Crowded{Crowded: request}}
	f.await("the second deletion", func() bool { return f.ended["second"] })
	for _, id := range []sheaf.RunID{"elsewhere", "live"} {
		if h.Snapshot().Run(id) == nil {
			t.Errorf("got run %s deleted, want it kept", id)
		}
	}
}
