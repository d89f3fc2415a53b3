package consensus_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/consensus"
)

// TestFirstStaleReadOfFollower: a follower that knew its leader responded that it had heard from none, until the commit
// index arrived. After that it served an empty state until its machine had applied the log.
func TestFirstStaleReadOfFollower(t *testing.T) {
	t.Parallel()
	first, second := listen(t), listen(t)
	peers := []consensus.Peer{{ID: "a", Address: first.Addr().String()}, {ID: "b", Address: second.Addr().String()}}
	gate := make(chan struct{})
	open := sync.OnceFunc(func() { close(gate) })
	defer open()
	failDial := func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed } // so that it cannot lead
	follower := start(t,
		options{id: "b", listener: second, bootstrapPeers: peers, election: stableElectionTimeout, dial: failDial, gate: gate})
	leader := start(t, options{id: "a", listener: first, bootstrapPeers: peers, election: stableElectionTimeout})
	follower.awaitLeaderAddress(t, leader.address)
	leader.awaitLeadership(t).apply(t, "one")
	for follower.RaftStats()["applied_index"] != leader.RaftStats()["applied_index"] {
		<-time.After(time.Millisecond)
	}

	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := follower.AwaitCatchUp(cancelled); err == nil || strings.Contains(err.Error(), "no leader") {
		t.Errorf("before the log is applied: got %v, want an error that it is catching up", err)
	}
	open()
	if err := follower.AwaitCatchUp(t.Context()); err != nil || len(follower.machine.all()) != 1 {
		t.Errorf("got %d commands (%v), want 1", len(follower.machine.all()), err)
	}
}

// TestStaleReadBeforeCommitIndex: a follower learns of its leader before anything is committed.
func TestStaleReadBeforeCommitIndex(t *testing.T) {
	t.Parallel()
	members := startThree(t)
	var reads sync.WaitGroup
	for _, m := range members {
		reads.Go(func() {
			for {
				changed := m.Changed()
				if leader, _ := m.Leader(); leader != "" {
					break
				}
				<-changed
			}
			if err := m.AwaitCatchUp(t.Context()); err != nil {
				t.Errorf("%s knows the leader: got %v, want no error", m.id, err)
			}
		})
	}
	reads.Wait()
}
