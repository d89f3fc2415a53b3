package client

import (
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// TestLeaderRelaysRegions: the first server relayed them, and as a follower denied reads for assignments that it had not applied yet.
func TestLeaderRelaysRegions(t *testing.T) {
	const leader = "127.0.0.1:2"
	p := newPeers(Config{Dialer: wire.Dialer{}})
	defer p.close()
	p.leader = func() string { return leader }
	if _, _, err := p.node(sheaf.RegionNode("us")); err != nil || p.conns[leader] == nil {
		t.Errorf("got %v and the connections %v, want one to %s", err, p.conns, leader)
	}
}
