package server_test

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/sheaf"
)

// TestDiskPressure: a full disk deleted finished runs from the whole cluster. It only frees what belongs to runs that are already deleted.
func TestDiskPressure(t *testing.T) {
	h := startHost(t, "", "", func(c *server.Config) {
		c.Retention = server.Retention{MinAge: time.Millisecond}
	})
	f := newFakeClient(t, h, "a", succeed).connect(nil)
	request := &wire.Crowded{Bytes: 1 << 60, Runs: []*wire.Kept{{Run: "unheard-of", Bytes: 1, Files: 1}}}
	for _, id := range []sheaf.RunID{"first", "second", "last"} {
		h.submit(t, id, job())
		h.awaitStatus(t, id, sheaf.RunSucceeded)
		request.Runs = append(request.Runs, &wire.Kept{Run: string(id), Bytes: 1, Files: 1})
	}
	f.out <- &wire.FromClient{Body: &wire.FromClient_Crowded{Crowded: request}}
	f.await("the deletion", func() bool { return f.ended["unheard-of"] })
	h.submit(t, "later", job())
	h.awaitStatus(t, "later", sheaf.RunSucceeded)
	for _, id := range []sheaf.RunID{"first", "second", "last"} {
		if h.Snapshot().Run(id) == nil {
			t.Errorf("got run %s deleted, want it kept", id)
		}
	}
}
