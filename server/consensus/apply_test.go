package consensus

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/hashicorp/raft"
)

// TestAwaitAfterShutdown: raft puts about half of these futures into a buffered channel that nobody reads any more.
func TestAwaitAfterShutdown(t *testing.T) {
	c := raft.DefaultConfig()
	c.LocalID, c.BatchApplyCh, c.LogOutput = "a", true, io.Discard
	store := raft.NewInmemStore()
	_, transport := raft.NewInmemTransport("")
	r, err := raft.NewRaft(c, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), transport)
	if err == nil {
		err = r.Shutdown().Error()
	}
	if err != nil {
		t.Fatal(err)
	}
	n := &Node{stopped: make(chan struct{})}
	close(n.stopped)
	for range 20 {
		for _, f := range []raft.Future{r.Apply(nil, 0), r.Barrier(0), r.VerifyLeader()} {
			if err := n.await(context.Background(), f); !errors.Is(err, raft.ErrRaftShutdown) {
				t.Fatalf("got %v for %T, want %v", err, f, raft.ErrRaftShutdown)
			}
		}
	}
}
