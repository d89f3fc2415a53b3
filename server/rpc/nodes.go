package rpc

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Nodes keeps one connection to each node in use, for the node's own service: logs, records, outputs, previews.
type Nodes struct {
	dialer       wire.Dialer
	onFailedDial func(sheaf.NodeID)

	mu     sync.Mutex
	conns  map[sheaf.NodeID]*nodeConn
	closed bool
}

type nodeConn struct {
	address string
	conn    *grpc.ClientConn
}

// NewNodes returns an empty pool.
func NewNodes(dialer wire.Dialer, onFailedDial func(sheaf.NodeID)) *Nodes {
	return &Nodes{dialer: dialer, onFailedDial: onFailedDial, conns: map[sheaf.NodeID]*nodeConn{}}
}

// Client returns the service of a node at its current address. The first call connects; while the node is unreachable, each call
// tries again and fails quickly.
func (p *Nodes) Client(n *sheaf.Node) (wire.NodesClient, error) {
	conn, err := p.Conn(n)
	if err != nil {
		return nil, err
	}
	return wire.NewNodesClient(conn), nil
}

// Conn returns the connection of [Nodes.Client].
func (p *Nodes) Conn(n *sheaf.Node) (grpc.ClientConnInterface, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, sheaf.Unavailable.New("this server is stopping")
	}
	c := p.conns[n.ID]
	if c == nil || c.address != n.Address {
		if n.Address == "" {
			return nil, sheaf.Unavailable.Errorf("node %s has no known address", n.ID)
		}
		conn, err := p.dialer.Node(n.Address, n.Name)
		if err != nil {
			return nil, fmt.Errorf("connect to node %s: %w", n.ID, err)
		}
		if c != nil {
			c.conn.Close()
		}
		c = &nodeConn{n.Address, conn}
		p.conns[n.ID] = c
		go p.watch(n.ID, conn)
	}
	return c.conn, nil
}

// watch reports the failed dials of a connection until it is closed.
func (p *Nodes) watch(node sheaf.NodeID, conn *grpc.ClientConn) {
	for state := conn.GetState(); state != connectivity.Shutdown; state = conn.GetState() {
		if state == connectivity.TransientFailure {
			p.onFailedDial(node)
		}
		conn.WaitForStateChange(context.Background(), state)
	}
}

// Run keeps the connections until ctx ends, then closes them.
func (p *Nodes) Run(ctx context.Context) error {
	<-ctx.Done()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	var err error
	for _, c := range p.conns {
		err = errors.Join(err, c.conn.Close())
	}
	return err
}
