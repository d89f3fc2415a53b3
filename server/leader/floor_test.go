package leader

import (
	"context"
	"errors"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestTermRaisesLogToFloor: the log reaches the floor even if a silent server has reported no level.
func TestTermRaisesLogToFloor(t *testing.T) {
	for supported, want := range map[uint32]uint32{level.First: level.Floor, level.Floor: level.Floor, level.Newest: level.Newest} {
		term := newMemoryTerm()
		term.config.NewClusterID = func() string { return "c" }
		term.config.SupportedLevel = func(context.Context) (uint32, <-chan struct{}) { return supported, nil }
		err := term.prepareLog(t.Context())
		if snap := term.Snapshot(); err != nil || snap.Level() != want || snap.Cluster().ID != "c" {
			t.Errorf("servers of level %d: got level %d of cluster %q, %v, want level %d of c",
				supported, snap.Level(), snap.Cluster().ID, err, want)
		}
	}
}

// TestOnlyReadyLastingClientsHoldTheLevel: none of them delays the rise to the floor.
func TestOnlyReadyLastingClientsHoldTheLevel(t *testing.T) {
	for name, c := range map[string]struct {
		node state.Node
		want uint32
	}{
		"ready":     {state.Node{Node: sheaf.Node{Status: sheaf.NodeReady}}, level.Floor},
		"down":      {state.Node{Node: sheaf.Node{Status: sheaf.NodeDown}}, level.Newest},
		"transient": {state.Node{Node: sheaf.Node{Status: sheaf.NodeReady, Transient: new(sheaf.NodeTransient)}}, level.Newest},
	} {
		term := newMemoryTerm()
		term.config.NewClusterID = func() string { return "c" }
		term.config.SupportedLevel = func(context.Context) (uint32, <-chan struct{}) { return level.Newest, nil }
		txn := term.config.Store.Begin(0, 0)
		c.node.ID, c.node.Number = "old", 1
		txn.PutNode(&c.node)
		txn.Commit()
		if err := term.prepareLog(t.Context()); err != nil || term.Snapshot().Level() != c.want {
			t.Errorf("%s: got level %d, %v, want %d", name, term.Snapshot().Level(), err, c.want)
		}
	}
}

// TestOutdatedPeerStopsTerm: below the floor, the term writes nothing and never accepts work. At the floor, that peer is already out.
func TestOutdatedPeerStopsTerm(t *testing.T) {
	outdated := errors.New("server b is below the floor")
	term := newMemoryTerm()
	term.config.CheckPeerLevels = func(context.Context) error { return outdated }
	err := term.Run(t.Context(), func() { t.Error("got a term that accepts work, want none") })
	if index := term.Snapshot().Index(); !errors.Is(err, outdated) || index != 0 {
		t.Errorf("got %v and %d entries, want %v and none", err, index, outdated)
	}

	mustPropose(t, term, &fsm.Bootstrap{ClusterId: "c"})
	mustPropose(t, term, &fsm.RaiseLevel{Level: level.Floor})
	if err := term.prepareLog(t.Context()); err != nil {
		t.Errorf("at the floor: got %v, want no error", err)
	}
}
