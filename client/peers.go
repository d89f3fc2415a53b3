package client

import (
	"sync"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// peers keeps one connection to each other node.
type peers struct {
	cfg    Config
	leader func() string // its address, or ""

	mu    sync.Mutex
	conns map[string]*grpc.ClientConn // by address
}

func newPeers(cfg Config) *peers { return &peers{cfg: cfg, conns: map[string]*grpc.ClientConn{}} }

// node returns the service of another node.
func (p *peers) node(id sheaf.NodeID) (wire.NodesClient, func(), error) {
	if region, ok := sheaf.RegionOfNode(id); ok {
		return p.region(region)
	}
	if p.cfg.Transient != nil {
		conn, err := p.dial(leaderAddress, p.cfg.dialServer)
		return wire.NewNodesClient(relayedConn{conn, id}), func() {}, err
	}
	address, ok := p.cfg.Discovery.NodeAddress(id)
	if !ok {
		return nil, nil, sheaf.Unavailable.Errorf("node %s is not reachable: the region has no member with that ID", id)
	}
	client, err := p.atAddress(address)
	return client, func() {}, err
}

// region returns a client for the outputs of another region, which this region's leader relays. A follower would deny them until
// it has learned that this node needs them.
func (p *peers) region(region string) (wire.NodesClient, func(), error) {
	leader := p.leader()
	if leader == "" {
		return nil, nil, sheaf.Unavailable.Errorf("outputs are stored in region %s, and no server is known that can read them", region)
	}
	conn, err := p.dial(leader, p.cfg.dialServer)
	if err != nil {
		return nil, nil, err
	}
	return &wire.RegionOutputs{Region: region, Relays: wire.NewRelaysClient(conn)}, func() {}, nil
}

// atAddress returns the service of the node at an address.
func (p *peers) atAddress(address string) (wire.NodesClient, error) {
	conn, err := p.dial(address, func(address string) (*grpc.ClientConn, error) { return p.cfg.Dialer.Node(address, "") })
	if err != nil {
		return nil, err
	}
	return wire.NewNodesClient(conn), nil
}

// dial returns the connection to an address, and opens it if there is none.
func (p *peers) dial(address string, open func(string) (*grpc.ClientConn, error)) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if conn := p.conns[address]; conn != nil {
		return conn, nil
	}
	conn, err := open(address)
	if err == nil {
		p.conns[address] = conn
	}
	return conn, err
}

func (p *peers) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		_ = c.Close()
	}
}
