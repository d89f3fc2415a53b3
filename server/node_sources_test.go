package server_test

import (
	"testing"

	"github.com/sheaf-run/agent/internal/level"
)

// TestNamespacesOfSourcesFollowTheLevel: a node that has registered during an upgrade is made to register again when the level rises.
func TestNamespacesOfSourcesFollowTheLevel(t *testing.T) {
	t.Parallel()
	dir, limit := tempDir(t), level.Teams-1
	first, pool := startMember(t, serverSpec{name: "a", id: "a", expect: 1, dir: dir, limit: &limit})
	<-first.Ready()
	skipStabilization(t, first)
	b, bPool := startMember(t, serverSpec{name: "b", id: "b", join: []string{pool.Address()}})
	c, _ := startMember(t, serverSpec{name: "c", id: "c", join: []string{pool.Address()}})
	await(t, "three voters", func() bool { return len(voters(first)) == 3 })
	if err := first.stop(); err != nil {
		t.Fatal(err)
	}
	leader := awaitLeader(t, []*host{b, c})
	node := newFakeClient(t, leader, "n1", succeed)
	node.namespaces = "a,lab-*"
	node.connect(nil)
	if got := leader.Snapshot().Node("n1").Sources[0].Namespaces; got != "" {
		t.Fatalf("below the level: got the namespaces %q, want none", got)
	}
	startMember(t, serverSpec{name: "a", id: "a", dir: dir, address: first.address, join: []string{bPool.Address()}})
	await(t, "the end of the session", func() bool {
		select {
		case <-node.closed:
			return true
		default:
			return false
		}
	})
	node.connect(nil)
	if s := leader.Snapshot().Node("n1").Sources[0]; !s.Allows("lab-1") || s.Allows("b") {
		t.Errorf("got the namespaces %q, want %q", s.Namespaces, node.namespaces)
	}
}
