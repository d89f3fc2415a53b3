package consensus_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/consensus"
)

// box is the network side of a process that can be killed: its connections end, and its port rejects new ones.
type box struct {
	net.Listener

	mu    sync.Mutex
	dead  bool
	conns []net.Conn
}

func (b *box) Accept() (net.Conn, error) {
	c, err := b.Listener.Accept()
	return b.keep(c, err)
}

func (b *box) dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := wire.Dialer{}.Raft(ctx, address)
	return b.keep(c, err)
}

func (b *box) keep(c net.Conn, err error) (net.Conn, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil && b.dead {
		c.Close()
		return nil, syscall.EHOSTUNREACH
	}
	if err == nil {
		b.conns = append(b.conns, c)
	}
	return c, err
}

func (b *box) kill() {
	b.Close() // first, as the kernel does: the listener is older than the connections
	b.mu.Lock()
	defer b.mu.Unlock()
	b.dead = true
	for _, c := range b.conns {
		c.Close()
	}
}

// TestKilledLeaderIsReplaced: the followers elect a new leader if the old one dies without transferring leadership.
func TestKilledLeaderIsReplaced(t *testing.T) {
	t.Parallel() // it waits for an election
	boxes := map[string]*box{}
	var peers []consensus.Peer
	for i := range 3 {
		id := fmt.Sprint("s", i)
		boxes[id] = &box{Listener: listen(t)}
		peers = append(peers, consensus.Peer{ID: id, Address: boxes[id].Addr().String()})
	}
	var members, rest []*member
	for _, f := range peers {
		b := boxes[f.ID]
		members = append(members,
			start(t,
				options{dir: t.TempDir(), listener: b, dial: b.dial, id: f.ID, bootstrapPeers: peers, election: stableElectionTimeout}))
	}
	leader := awaitLeader(t, members)
	leader.apply(t, "first")
	for _, m := range members {
		if m != leader {
			m.awaitLeaderAddress(t, leader.address)
			rest = append(rest, m)
		}
	}
	boxes[leader.id].kill()
	next := awaitLeader(t, rest)
	next.apply(t, "second")
	if got := next.machine.all(); len(got) != 2 {
		t.Errorf("got log %q, want both commands", got)
	}
}
