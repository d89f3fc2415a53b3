package multiregion

import (
	"errors"
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestEmptyManifestPart guards against an entry without a kind, at which every server would halt, if a region sends a part of a manifest
// that this version does not know.
func TestEmptyManifestPart(t *testing.T) {
	store := state.New(new(state.MemoryChunks))
	txn := store.Begin(1, 1)
	txn.PutNode(&state.Node{Node: sheaf.Node{ID: sheaf.RegionNode("eu")}, Remote: "eu"})
	txn.Commit()
	l := NewLister(control.Env{Snapshot: store.Snapshot}, nil, nil) // without a log: a proposal would panic
	err := l.storePart(t.Context(), &listing{run: "r", region: "eu"}, &wire.PutManifestRequest{})
	if !errors.Is(err, errEmptyPart) {
		t.Errorf("got %v, want %v", err, errEmptyPart)
	}
}
