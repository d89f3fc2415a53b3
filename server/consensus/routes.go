package consensus

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// routeInterval is how often the routes are computed while gossip does not change.
	routeInterval = 500 * time.Millisecond
	// maxUnrecordedAge is how long a working leader may take to record a server's new address. After that, servers assume
	// that it has rejected the server as a copy, and do not request its vote when the leader is gone.
	maxUnrecordedAge = 10 * time.Second
)

// router is raft's transport. It dials servers that have moved at their address in gossip: only a leader can record a
// new address, and without them there may be no majority to elect one.
type router struct {
	*heartbeatGuard
	self   Peer
	peers  func() []Peer
	routes atomic.Pointer[map[string]route] // by server ID
}

// route leads from a server's address in the configuration to its address in gossip.
type route struct{ from, to string }

// findRoutes returns the routes to the peers that have moved. There is none if gossip still has the server at its old
// address, or has several servers with its ID: one of them is a copy.
func findRoutes(peers []Peer, members []Member, cluster string) map[string]route {
	addresses := map[string][]string{}
	for _, m := range members {
		if m.Cluster == cluster || m.Cluster == "" || cluster == "" {
			addresses[m.ID] = append(addresses[m.ID], m.Address)
		}
	}
	routes := map[string]route{}
	for _, p := range peers {
		if current := addresses[p.ID]; len(current) == 1 && current[0] != canonicalAddress(p.Address) {
			routes[p.ID] = route{from: canonicalAddress(p.Address), to: current[0]}
		}
	}
	return routes
}

// dropCopies deletes the routes that may lead to a copy of a server. ages is how long each route has existed under a
// leader; dropCopies returns it, increased by elapsed.
func dropCopies(routes map[string]route, health []Health, ages map[Peer]time.Duration, elapsed time.Duration) map[Peer]time.Duration {
	next := map[Peer]time.Duration{}
	for id, r := range routes {
		moved := Peer{ID: id, Address: r.to}
		next[moved] = ages[moved] + elapsed
		// A leader that has seen the server's log compares it with the log at the new address first; see isStaleCopy.
		seen := slices.ContainsFunc(health, func(h Health) bool { return h.ID == id && h.LastIndex > 0 })
		if seen || next[moved] >= maxUnrecordedAge {
			delete(routes, id)
		}
	}
	return next
}

// runRoutes updates the routes until ctx ends.
func (n *Node) runRoutes(ctx context.Context, t *router) error {
	tick := time.NewTicker(routeInterval)
	defer tick.Stop()
	var ages map[Peer]time.Duration
	var elapsed time.Duration
	members, changed := n.config.Members()
	for {
		routes := findRoutes(n.Peers(), members, n.Cluster())
		if leader, _ := n.Leader(); leader == "" {
			elapsed = 0
		}
		health, _, _ := n.Health()
		ages, elapsed = dropCopies(routes, health, ages, elapsed), 0
		t.routes.Store(&routes)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
			members, changed = n.config.Members()
		case <-tick.C:
			elapsed = routeInterval
		}
	}
}

// aliasAddress returns another spelling of an address, with a zero before its port. A configuration cannot have one address
// twice, so servers that have exchanged their addresses cannot be updated one by one without it.
func aliasAddress(address string) string {
	port := strings.LastIndexByte(address, ':') + 1
	return address[:port] + "0" + address[port:]
}

// canonicalAddress undoes aliasAddress.
func canonicalAddress(address string) string {
	if !strings.Contains(address, ":0") {
		return address
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return net.JoinHostPort(host, strings.TrimLeft(port, "0"))
}

// resolve returns the address to dial for a server. It is never this server's own: a leader that receives its own
// entries steps down.
func (t *router) resolve(id raft.ServerID, recorded raft.ServerAddress) (raft.ServerAddress, error) {
	address := canonicalAddress(string(recorded))
	if routes := t.routes.Load(); routes != nil {
		if r, ok := (*routes)[string(id)]; ok && r.from == address {
			address = r.to
		}
	}
	if address == t.self.Address && string(id) != t.self.ID {
		return "", fmt.Errorf("the new address of server %s is unknown, and this server has its old one, %s", id, address)
	}
	return raft.ServerAddress(address), nil
}

// call sends a request to a server, and fails if another server of the cluster responds: that server's vote or copy of
// an entry would count twice.
func (t *router) call(id raft.ServerID, recorded raft.ServerAddress, response *raft.RPCHeader, send func(raft.ServerAddress) error) error {
	address, err := t.resolve(id, recorded)
	if err != nil {
		return err
	}
	if err := send(address); err != nil {
		return err
	}
	if responder := string(response.ID); responder != string(id) && peerAddress(t.peers(), responder) != "" {
		return fmt.Errorf("the new address of server %s is unknown, and server %s has its old one, %s", id, responder, address)
	}
	return nil
}

// AppendEntries implements raft.Transport.
func (t *router) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	return t.call(id, target, &resp.RPCHeader, func(a raft.ServerAddress) error {
		return t.NetworkTransport.AppendEntries(id, a, req, resp)
	})
}

// AppendEntriesPipeline implements raft.Transport. Raft opens a pipeline only after AppendEntries has succeeded.
func (t *router) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	address, err := t.resolve(id, target)
	if err != nil {
		return nil, err
	}
	return t.NetworkTransport.AppendEntriesPipeline(id, address)
}

// RequestVote implements raft.Transport.
func (t *router) RequestVote(
	id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	return t.call(id, target, &resp.RPCHeader, func(a raft.ServerAddress) error { return t.NetworkTransport.RequestVote(id, a, req, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (t *router) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	return t.call(id, target, &resp.RPCHeader, func(a raft.ServerAddress) error {
		return t.NetworkTransport.RequestPreVote(id, a, req, resp)
	})
}

// InstallSnapshot implements raft.Transport.
func (t *router) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	return t.call(id, target, &resp.RPCHeader, func(a raft.ServerAddress) error {
		return t.NetworkTransport.InstallSnapshot(id, a, req, resp, data)
	})
}

// TimeoutNow implements raft.Transport.
func (t *router) TimeoutNow(id raft.ServerID, target raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.call(id, target, &resp.RPCHeader, func(a raft.ServerAddress) error { return t.NetworkTransport.TimeoutNow(id, a, req, resp) })
}
