package consensus

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// gatedTermStore blocks the write of one term until release is closed.
type gatedTermStore struct {
	*raft.InmemStore
	term             uint64
	writing, release chan struct{}
}

func (s *gatedTermStore) SetUint64(key []byte, value uint64) error {
	if value == s.term {
		close(s.writing)
		<-s.release
	}
	return s.InmemStore.SetUint64(key, value)
}

// TestShutdownWaitsForHeartbeats: a server that stopped while it handled a heartbeat of a new leader closed its log, and raft panicked
// when it could not store the term.
func TestShutdownWaitsForHeartbeats(t *testing.T) {
	newTransport := func() *raft.NetworkTransport {
		transport, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, transportTimeout, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { transport.Close() })
		return transport
	}
	leader, follower := newTransport(), &heartbeatGuard{NetworkTransport: newTransport()}
	store := &gatedTermStore{InmemStore: raft.NewInmemStore(), term: 7, writing: make(chan struct{}), release: make(chan struct{})}
	config := raft.DefaultConfig()
	config.LocalID, config.LogOutput = "follower", io.Discard
	r, err := raft.NewRaft(config, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), follower)
	if err != nil {
		t.Fatal(err)
	}

	heartbeat := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte(leader.LocalAddr())},
		Term:      store.term,
	}
	go leader.AppendEntries(config.LocalID, follower.LocalAddr(), heartbeat, &raft.AppendEntriesResponse{})
	<-store.writing
	stopped := make(chan error, 1)
	go func() { stopped <- r.Shutdown().Error() }()
	select {
	case <-stopped:
		close(store.release)
		t.Fatal("got a shutdown while a heartbeat was storing its term, want it to wait")
	case <-time.After(200 * time.Millisecond):
	}
	close(store.release)
	if err := <-stopped; err != nil {
		t.Errorf("got %v, want a clean shutdown", err)
	}
}
