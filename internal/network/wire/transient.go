package wire

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/sheaf-run/agent/internal/network/pki"
)

// transientProtocol is the protocol of transient clients on the RPC port; see package tunnel.
var transientProtocol = Protocol{Name: "sheaf-transient", First: 'T'}

const (
	// RelayToHeader has the ID of the node to which the leader relays a transient client's call.
	RelayToHeader = "sheaf-relay-to"
	// RelayedForHeader has the name of the transient client for which a server makes a call.
	RelayedForHeader = "sheaf-relayed-for"
)

// acceptTransientTLS returns the configuration for transient clients, which need no certificate. A follower that forwards one presents its
// own.
func acceptTransientTLS(keys *pki.Keys) *tls.Config {
	transient := AcceptTLS(keys, func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return nil
		}
		id, err := verifyRegion(keys, s)
		if err == nil && id.Role != pki.Server {
			return fmt.Errorf("%s is not a server, and only servers may forward transient clients", id)
		}
		return err
	}, transientProtocol.Name)
	transient.ClientAuth = tls.RequestClientCert
	return transient
}

// NewTransientPort returns a port that accepts only transient clients, with TLS. Their listener has index 0.
func NewTransientPort(l net.Listener, keys *pki.Keys) *Port {
	return NewPort(l, acceptTLS(keys), func(net.Addr, error) {}, transientProtocol)
}

// TransientTLS returns the configuration with which a transient client connects to the servers of a region. cas are in DER.
func TransientTLS(cas [][]byte, region string) (*tls.Config, error) {
	verify, err := pki.NewVerifier(cas)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{transientProtocol.Name},
		InsecureSkipVerify: true, // skips only the host name: VerifyConnection checks chain and identity
		VerifyConnection: func(s tls.ConnectionState) error {
			id, err := verify(s.PeerCertificates, x509.ExtKeyUsageServerAuth)
			if err != nil {
				return err
			}
			return checkServer(id, region)
		},
	}, nil
}

// OpenTransient selects the protocol of transient clients on a new connection to an RPC port, with TLS unless conf is nil. If it fails, it
// closes conn.
func OpenTransient(ctx context.Context, conn net.Conn, conf *tls.Config) (_ net.Conn, err error) {
	if conf == nil {
		_, err = conn.Write([]byte{transientProtocol.First})
	} else {
		secured := tls.Client(conn, conf)
		conn, err = secured, secured.HandshakeContext(ctx)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// Forward connects to the server at address, to forward a transient client's connection.
func (d Dialer) Forward(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	conf := d.ServerTLS()
	if conf != nil {
		conf.NextProtos = []string{transientProtocol.Name}
	}
	return OpenTransient(ctx, conn, conf)
}

// TransientPeer is a transient client whose token and key the leader has checked.
type TransientPeer struct {
	Identity  pki.Identity
	Node      string
	Token     string // ID
	KeyDigest string
	Address   string // its host
}

// TransientConn is a connection of a transient client. A gRPC server with [ServerOptions] takes the caller's identity from it.
type TransientConn struct {
	net.Conn
	Peer *TransientPeer
}

// TransientCaller returns the transient client whose own connection carries the call of ctx, or nil.
func TransientCaller(ctx context.Context) *TransientPeer {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(transientAuthInfo); ok {
			return info.peer
		}
	}
	return nil
}

// transientAuthInfo is gRPC's AuthInfo of a TransientConn.
type transientAuthInfo struct {
	credentials.CommonAuthInfo
	peer *TransientPeer
}

// AuthType returns the name of this type.
func (transientAuthInfo) AuthType() string { return "transient" }

// relayedIdentity returns the transient client for which the call of ctx is relayed.
func relayedIdentity(ctx context.Context, region string) (pki.Identity, bool) {
	if names := metadata.ValueFromIncomingContext(ctx, RelayedForHeader); len(names) > 0 {
		return pki.Identity{Role: pki.Transient, Region: region, Name: names[0]}, true
	}
	return pki.Identity{}, false
}

// ConnListener is a listener for connections that were established elsewhere.
type ConnListener struct{ *muxListener }

// NewConnListener returns a listener without connections.
func NewConnListener() ConnListener { return ConnListener{newMuxListener(&net.TCPAddr{})} }

// Deliver passes conn to Accept, or closes it if the listener is closed.
func (l ConnListener) Deliver(conn net.Conn) { l.deliver(conn) }

// WatchedConn is a connection that reports its Close.
type WatchedConn struct {
	net.Conn
	closed chan struct{}
	once   sync.Once
}

// Watch wraps conn.
func Watch(conn net.Conn) *WatchedConn { return &WatchedConn{Conn: conn, closed: make(chan struct{})} }

// Close implements net.Conn.
func (c *WatchedConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// Closed is closed by Close, which gRPC calls when the connection breaks.
func (c *WatchedConn) Closed() <-chan struct{} { return c.closed }
