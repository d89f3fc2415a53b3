package gateway

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/tunnel"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Leader is what the gateway needs from a term.
type Leader struct {
	NowMs func() int64 // cluster time
	// Verify returns once a quorum has confirmed that this server leads.
	Verify func(context.Context) error
	// Leave forgets a node whose client has stopped in order.
	Leave func(context.Context, sheaf.NodeID) error
}

// term has the connections of one leadership.
type term struct {
	*Gateway
	leader Leader
	calls  wire.ConnListener

	mu    sync.Mutex
	conns map[*wire.WatchedConn]string      // with the IDs of their tokens; nil after the term
	nodes map[sheaf.NodeID]*grpc.ClientConn // to the clients' own services
}

// Lead serves connections as the leader until ctx is done.
func (g *Gateway) Lead(ctx context.Context, leader Leader) {
	t := &term{Gateway: g, leader: leader, calls: wire.NewConnListener(), conns: map[*wire.WatchedConn]string{},
		nodes: map[sheaf.NodeID]*grpc.ClientConn{}}
	server := grpc.NewServer(append(wire.ServerOptions(), grpc.UnknownServiceHandler(g.relay))...)
	wire.RegisterServersServer(server, auditedServers{g.Servers, g})
	wire.RegisterRelaysServer(server, g.Relays)
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(t.calls) }) // returns after Stop
	g.term.Store(t)
	for ctx.Err() == nil {
		snap := g.Snapshot()
		changed := snap.WatchJoinTokens()
		t.closeRevoked()
		select {
		case <-ctx.Done():
		case <-changed:
		case <-snap.Abandoned():
		}
	}
	g.term.Store(nil)
	t.mu.Lock()
	for conn := range t.conns {
		wg.Go(func() { _ = conn.Close() }) // TLS may wait for a peer that does not read
	}
	t.conns = nil
	t.mu.Unlock()
	server.Stop()
	wg.Wait()
}

func (t *term) closeRevoked() {
	t.mu.Lock()
	defer t.mu.Unlock()
	snap := t.Snapshot()
	for conn, token := range t.conns {
		if snap.JoinToken(token) == nil {
			go func() { _ = conn.Close() }()
		}
	}
}

// admit responds to a hello. The function that it returns serves the rest of the connection.
func (t *term) admit(ctx context.Context, conn *wire.WatchedConn, hello *tunnel.Hello) (serve func(), err error) {
	peer, token, err := t.authenticate(hello, t.leader.NowMs())
	if err != nil {
		if t.leader.Verify(ctx) != nil { // a newer leader may know the token, and the client gives up after a rejection
			return nil, errNoLeader
		}
		t.Audit(Attempt{Token: hello.Token, Address: hello.From, Node: hello.Node(), Err: err})
		return nil, err
	}
	use := func() {}
	switch hello.Purpose {
	case tunnel.Join:
	case tunnel.Leave:
		if err := t.leader.Leave(ctx, hello.Node()); err != nil {
			return nil, sheaf.Unavailable.Errorf("forget node %s: %v", peer.Node, err)
		}
	case tunnel.Call:
		use = func() {
			t.calls.Deliver(&wire.TransientConn{Conn: conn, Peer: peer})
			<-conn.Closed()
		}
	case tunnel.Serve:
		use = func() { t.connectBack(conn, hello.Node()) }
	default:
		return nil, sheaf.Unavailable.Errorf("this server does not support connections for %.32q", hello.Purpose)
	}
	reply := tunnel.Reply{Node: hello.Node(), Name: peer.Identity.Name, Pool: token.Pool, ACL: t.ACL}
	if pool := t.Snapshot().Pool(token.Pool); pool != nil {
		reply.Cores, reply.Memory = pool.Node.Cores, pool.Node.Memory
	}
	err = tunnel.Write(conn, reply)
	return func() { t.track(conn, token.ID, use) }, err
}

// track calls use, and closes conn meanwhile if its token is revoked or the term ends.
func (t *term) track(conn *wire.WatchedConn, token string, use func()) {
	t.mu.Lock()
	valid := t.conns != nil && t.Snapshot().JoinToken(token) != nil
	if valid {
		t.conns[conn] = token
	}
	t.mu.Unlock()
	if !valid {
		return
	}
	use()
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.conns, conn)
}

// connectBack makes conn the connection to a node's service until it ends.
func (t *term) connectBack(conn *wire.WatchedConn, id sheaf.NodeID) {
	var used atomic.Bool
	client, err := wire.DialThrough(string(id), func(context.Context) (net.Conn, error) {
		if used.Swap(true) {
			return nil, errors.New("the transient client has disconnected")
		}
		return conn, nil
	})
	if err != nil {
		return
	}
	defer func() { _ = client.Close() }()
	client.Connect()
	t.mu.Lock()
	replaced := t.nodes[id]
	t.nodes[id] = client
	t.mu.Unlock()
	if replaced != nil {
		_ = replaced.Close()
	}
	<-conn.Closed()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.nodes[id] == client {
		delete(t.nodes, id)
	}
}

// Node returns the service of a transient node. Only the leader can reach it.
func (g *Gateway) Node(n *sheaf.Node) (wire.NodesClient, error) {
	t := g.term.Load()
	if t == nil {
		return nil, sheaf.Unavailable.Errorf("only the leader can reach transient node %s", n.Name)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if conn := t.nodes[n.ID]; conn != nil {
		return wire.NewNodesClient(conn), nil
	}
	return nil, sheaf.Unavailable.Errorf("transient node %s is not connected", n.Name)
}

// auditedServers audits the first registration of each node.
type auditedServers struct {
	wire.ServersServer
	gateway *Gateway
}

// Register implements wire.ServersServer.
func (s auditedServers) Register(ctx context.Context, req *wire.RegisterRequest) (*wire.RegisterResponse, error) {
	resp, err := s.ServersServer.Register(ctx, req)
	if peer := wire.TransientCaller(ctx); err == nil && resp.Session == 1 {
		s.gateway.Logger.Info("transient client joined", "node", peer.Node, "name", peer.Identity.Name, "from", peer.Address)
		s.gateway.Audit(Attempt{Token: peer.Token, Address: peer.Address, Node: sheaf.NodeID(peer.Node)})
	}
	return resp, err
}
