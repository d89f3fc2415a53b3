// Package gateway accepts the connections of transient clients; see package tunnel. A follower forwards them to the leader unread, except
// for the hello. The leader checks token and key, serves the clients' calls, relays their reads and pushes to lasting clients, and calls
// them over connections that they have dialed. All connections end with the term, or when their token is revoked.
package gateway

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/tunnel"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxHandshakes limits the connections that are not authenticated yet, so that they cannot use up file descriptors.
const maxHandshakes = 1024

// Config configures a Gateway.
type Config struct {
	Region   string
	ACL      bool // the API checks tokens
	Dialer   wire.Dialer
	Snapshot func() *state.Snapshot
	// Leader returns the RPC address of the leader, "" if there is none, and whether it is this server.
	Leader func() (address string, self bool)
	// Servers and Relays serve the calls of clients.
	Servers wire.ServersServer
	Relays  wire.RelaysServer
	// Dial returns the connection to a lasting node.
	Dial func(*sheaf.Node) (grpc.ClientConnInterface, error)
	// Audit records a join or a rejection. It may be nil.
	Audit  func(Attempt)
	Logger *slog.Logger
}

// Attempt is a client's attempt to join.
type Attempt struct {
	Token   string // ID, as the client has sent it
	Address string // the client's host
	Node    sheaf.NodeID
	Err     error // nil if it has joined
}

// Gateway is a server's end of the connections of transient clients.
type Gateway struct {
	Config
	term       atomic.Pointer[term] // nil unless this server leads
	handshakes chan struct{}        // semaphore
}

// New returns a gateway that forwards connections until [Gateway.Lead] is called.
func New(c Config) *Gateway {
	if c.Audit == nil {
		c.Audit = func(Attempt) {}
	}
	return &Gateway{Config: c, handshakes: make(chan struct{}, maxHandshakes)}
}

// Accept serves the connections of a listener until it is closed or ctx is done.
func (g *Gateway) Accept(ctx context.Context, l net.Listener) {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var served sync.WaitGroup
	defer served.Wait()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		served.Go(func() { g.Serve(ctx, conn) })
	}
}

// Serve serves one connection until it ends or ctx is done, and closes it.
func (g *Gateway) Serve(ctx context.Context, raw net.Conn) {
	conn := wire.Watch(raw)
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	select {
	case g.handshakes <- struct{}{}:
	default:
		return
	}
	serve, err := g.handshake(ctx, conn)
	<-g.handshakes
	if err == nil {
		serve()
	} else if e, ok := errors.AsType[*sheaf.Error](err); ok {
		_ = tunnel.Write(conn, tunnel.Reply{Error: e.Msg, Hint: e.Hint, Denied: e.Class == sheaf.Denied}) // the client may be gone
	}
}

// handshake reads the hello, and responds or forwards it. The function that it returns serves the rest of the connection.
func (g *Gateway) handshake(ctx context.Context, conn *wire.WatchedConn) (serve func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, tunnel.HandshakeTimeout)
	defer cancel()
	_ = conn.SetDeadline(time.Now().Add(tunnel.HandshakeTimeout)) // fails only if conn is closed
	var hello tunnel.Hello
	if err := tunnel.Read(conn, &hello); err != nil {
		return nil, err
	}
	// Without TLS a follower cannot be distinguished from a client.
	secured, ok := conn.Conn.(*tls.Conn)
	forwarded := hello.From != "" && (ok && len(secured.ConnectionState().PeerCertificates) > 0 || g.Dialer.Keys == nil)
	if !forwarded {
		if hello.From, _, err = net.SplitHostPort(conn.RemoteAddr().String()); err != nil {
			hello.From = "pipe"
		}
	}
	if t := g.term.Load(); t != nil {
		serve, err = t.admit(ctx, conn, &hello)
	} else if address, self := g.Leader(); address == "" || self || forwarded {
		err = errNoLeader
	} else {
		serve, err = g.forward(ctx, conn, &hello, address)
	}
	if err == nil {
		_ = conn.SetDeadline(time.Time{})
	}
	return serve, err
}

var errNoLeader = sheaf.Unavailable.New("the servers have no leader").WithHint("try again in a moment")

// forward sends the hello to the leader. The function that it returns copies bytes in both directions until either side closes.
func (g *Gateway) forward(ctx context.Context, conn net.Conn, hello *tunnel.Hello, address string) (func(), error) {
	leader, err := g.Dialer.Forward(ctx, address)
	if err == nil {
		if err = tunnel.Write(leader, hello); err != nil {
			_ = leader.Close()
		}
	}
	if err != nil {
		g.Logger.Debug("cannot forward a transient client", "leader", address, "error", err)
		return nil, sheaf.Unavailable.New("the server cannot reach a leader that supports pools").WithHint("try again in a moment")
	}
	return func() { tunnel.Splice(conn, leader) }, nil
}

// authenticate checks a client's token and key, and names its node.
func (g *Gateway) authenticate(hello *tunnel.Hello, nowMs int64) (*wire.TransientPeer, *state.JoinToken, error) {
	snap, id := g.Snapshot(), hello.Node()
	token, secret := snap.JoinToken(hello.Token), sha256.Sum256([]byte(hello.Secret))
	if token != nil && subtle.ConstantTimeCompare(token.Secret, secret[:]) != 1 {
		token = nil
	}
	if err := token.Admits(snap.Node(id), hello.KeyDigest(), nowMs); err != nil {
		return nil, nil, err
	}
	if len(hello.Key) != tunnel.KeyLen {
		return nil, nil, sheaf.Denied.Errorf("the client's key has %d bytes, not %d", len(hello.Key), tunnel.KeyLen)
	}
	name := token.Pool + "-" + string(id[:8])
	if snap.Member(sheaf.MemberClient, name) != nil || // permissions follow the name
		slices.ContainsFunc(snap.NodesNamed(name), func(n *state.Node) bool { return n.ID != id }) {
		return nil, nil, sheaf.Denied.Errorf("another node is called %s", name).WithHint("start the client again")
	}
	return &wire.TransientPeer{Identity: pki.Identity{Role: pki.Transient, Region: g.Region, Name: name}, Node: string(id),
		Token: token.ID, KeyDigest: hello.KeyDigest(), Address: hello.From}, token, nil
}
