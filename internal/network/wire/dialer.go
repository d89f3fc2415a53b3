package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/sheaf-run/agent/internal/network/pki"
)

// Dialer connects to other agents. It presents this agent's certificate, and requires the expected role and region of
// the peer. Its zero value connects without TLS.
type Dialer struct {
	Keys *pki.Keys // nil: no TLS
	// PeerKey, if set, is the pki.KeyDigest that the peer of a gRPC connection must have.
	PeerKey string
	// Admit, if set, checks the peer of a connection without TLS.
	Admit func(context.Context, net.Conn) error
}

// Server returns a connection to the server at address, "host:port". The first call connects; while the peer is
// unreachable, each call tries to connect again, and fails within redialTimeout.
func (d Dialer) Server(address string) (*grpc.ClientConn, error) {
	return d.connect(address, d.verifyServer)
}

// Node returns a connection, like Server, to the agent with the given name. If name is empty, it accepts any client or
// server of the region.
func (d Dialer) Node(address, name string) (*grpc.ClientConn, error) {
	return d.connect(address, func(id pki.Identity) error { return d.verifyNode(id, name) })
}

// Raft connects to the raft of the server at address. Everything written to the connection goes to raft.
func (d Dialer) Raft(ctx context.Context, address string) (net.Conn, error) {
	if d.Keys != nil {
		conf := dialTLS(d.Keys, d.verifyServer)
		conf.NextProtos = []string{RaftProtocol}
		return (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", address)
	}
	conn, err := d.dialTCP(ctx, address)
	if err != nil {
		return nil, err
	}
	return &prefixedConn{Conn: conn}, nil
}

// ServerTLS returns the TLS configuration for HTTPS to a server of the region; nil without TLS.
func (d Dialer) ServerTLS() *tls.Config {
	if d.Keys == nil {
		return nil
	}
	return dialTLS(d.Keys, d.verifyServer)
}

// AgentTLS returns the TLS configuration for HTTPS to the named agent; nil without TLS.
func (d Dialer) AgentTLS(name string) *tls.Config {
	if d.Keys == nil {
		return nil
	}
	return dialTLS(d.Keys, func(id pki.Identity) error { return d.verifyNode(id, name) })
}

// verifyServer accepts a server of this region.
func (d Dialer) verifyServer(id pki.Identity) error { return checkServer(id, d.Keys.Identity().Region) }

func checkServer(id pki.Identity, region string) error {
	if id.Role != pki.Server || id.Region != region {
		return fmt.Errorf("the certificate there is for %s, not for a server of region %s", id, region)
	}
	return nil
}

// verifyNode accepts an agent of this region. If name is set, it must match.
func (d Dialer) verifyNode(id pki.Identity, name string) error {
	region := d.Keys.Identity().Region
	if id.Role == pki.CLI || id.Region != region || name != "" && id.Name != name {
		return fmt.Errorf("the certificate there is for %s, not for agent %q of region %s", id, name, region)
	}
	return nil
}

func (d Dialer) connect(address string, verify func(pki.Identity) error) (*grpc.ClientConn, error) {
	creds := insecure.NewCredentials()
	if d.Keys != nil {
		conf := dialTLS(d.Keys, verify)
		verifyIdentity := conf.VerifyConnection
		conf.VerifyConnection = func(s tls.ConnectionState) error {
			err := verifyIdentity(s)
			if err == nil && d.PeerKey != "" && pki.KeyDigest(s.PeerCertificates[0]) != d.PeerKey {
				err = errors.New("the peer has another key than the member of that name")
			}
			return err
		}
		creds = credentials.NewTLS(conf)
	}
	connect := func(ctx context.Context) (net.Conn, error) { return d.dialTCP(ctx, address) }
	return newClient(address, connect, grpc.WithTransportCredentials(creds))
}

func (d Dialer) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil || d.Keys != nil || d.Admit == nil {
		return conn, err
	}
	if err := d.Admit(ctx, conn); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// prefixedConn writes raft's byte before the first byte of a connection without TLS.
type prefixedConn struct {
	net.Conn
	done bool
}

// Write must not be called concurrently, which raft never does.
func (c *prefixedConn) Write(p []byte) (int, error) {
	if c.done {
		return c.Conn.Write(p)
	}
	n, err := c.Conn.Write(append([]byte{RaftByte}, p...))
	c.done = n > 0
	return max(n-1, 0), err
}
