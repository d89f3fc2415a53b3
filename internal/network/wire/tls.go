package wire

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/sheaf-run/agent/internal/network/pki"
)

// The ALPN names of the protocols on the RPC port.
const (
	RaftProtocol = "sheaf-raft"
	grpcProtocol = "h2"
)

// acceptTLS returns the server configuration of the RPC port. Callers need a certificate of the same region, and raft
// accepts only servers. Transient clients and machines that join authenticate later, and can negotiate only their own protocols.
func acceptTLS(keys *pki.Keys) *tls.Config {
	conf := AcceptTLS(keys, func(s tls.ConnectionState) error {
		id, err := verifyRegion(keys, s)
		if err == nil && s.NegotiatedProtocol == RaftProtocol && id.Role != pki.Server {
			return fmt.Errorf("%s is not a server, and only servers may use raft", id)
		}
		return err
	}, grpcProtocol, RaftProtocol)
	transient, join := acceptTransientTLS(keys), acceptJoinTLS(keys)
	conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		for _, other := range []*tls.Config{transient, join} {
			if slices.Equal(hello.SupportedProtos, other.NextProtos) {
				return other, nil
			}
		}
		return nil, nil
	}
	return conf
}

// AcceptTLS returns the server configuration of a port for agents. Callers must present a certificate, which verify
// checks. The keys are read for each connection, so that reloaded keys apply. Sessions are not resumed, so that every
// connection presents its certificate.
func AcceptTLS(keys *pki.Keys, verify func(tls.ConnectionState) error, protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             protocols,
		SessionTicketsDisabled: true,
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return keys.Certificate(), nil },
		ClientAuth:             tls.RequireAnyClientCert, // VerifyConnection checks it
		VerifyConnection:       verify,
	}
}

// AcceptHTTPS returns the server configuration of the HTTP port. Tokens identify the callers. With verified they must
// also present a certificate of the region, with any role.
func AcceptHTTPS(keys *pki.Keys, verified bool) *tls.Config {
	conf := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return keys.Certificate(), nil },
	}
	if verified {
		conf.ClientAuth = tls.RequireAnyClientCert
		conf.VerifyConnection = func(s tls.ConnectionState) error {
			_, err := verifyRegion(keys, s)
			return err
		}
	}
	return conf
}

// verifyRegion requires a certificate of an agent or person of this region.
func verifyRegion(keys *pki.Keys, s tls.ConnectionState) (pki.Identity, error) {
	id, err := keys.Verify(s.PeerCertificates, x509.ExtKeyUsageClientAuth)
	if region := keys.Identity().Region; err == nil && id.Region != region {
		err = fmt.Errorf("%s does not belong to region %s", id, region)
	}
	return id, err
}

// dialTLS returns the client configuration for connections between agents. The identity of the peer must satisfy verify.
func dialTLS(keys *pki.Keys, verify func(pki.Identity) error) *tls.Config {
	return DialTLS(keys, func(s tls.ConnectionState) error {
		id, err := keys.Verify(s.PeerCertificates, x509.ExtKeyUsageServerAuth)
		if err != nil {
			return err
		}
		return verify(id)
	})
}

// DialTLS returns the client configuration for connections to agents, whose certificates verify checks. Host names do
// not matter, because an address does not identify an agent.
func DialTLS(keys *pki.Keys, verify func(tls.ConnectionState) error, protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: protocols,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return keys.Certificate(), nil
		},
		InsecureSkipVerify: true, // skips only the host name: VerifyConnection checks chain and identity
		VerifyConnection:   verify,
	}
}

// PeerIdentity returns the identity of the caller of ctx, from its certificate. ok is false without TLS, which is possible
// on loopback in dev mode, and with "insecure". A transient client has an identity even then, also in the calls that a server relays for
// it.
func PeerIdentity(ctx context.Context) (pki.Identity, bool) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return pki.Identity{}, false
	}
	if info, ok := p.AuthInfo.(transientAuthInfo); ok {
		return info.peer.Identity, true
	}
	info, ok := p.AuthInfo.(tlsAuthInfo)
	if !ok || info.identity.Role == pki.Server {
		if id, relayed := relayedIdentity(ctx, info.identity.Region); relayed {
			return id, true
		}
	}
	return info.identity, ok
}

// tlsAuthInfo is gRPC's AuthInfo of a connection whose peer has presented a certificate.
type tlsAuthInfo struct {
	credentials.CommonAuthInfo
	identity pki.Identity
}

// AuthType returns the name of this type.
func (tlsAuthInfo) AuthType() string { return "tls" }

// muxCredentials are the credentials of a gRPC server behind a Mux, which has already done the handshake.
type muxCredentials struct {
	credentials.TransportCredentials
}

// ServerHandshake returns the result of the Mux's handshake.
func (muxCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if transient, ok := conn.(*TransientConn); ok {
		return conn, transientAuthInfo{peer: transient.Peer}, nil
	}
	secured, ok := conn.(*tls.Conn)
	if watched, isWatched := conn.(*WatchedConn); isWatched {
		secured, ok = watched.Conn.(*tls.Conn)
	}
	if !ok {
		return conn, plainAuthInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.NoSecurity}}, nil
	}
	certs := secured.ConnectionState().PeerCertificates
	if len(certs) == 0 {
		return nil, nil, fmt.Errorf("%s presented no certificate", conn.RemoteAddr())
	}
	id, err := pki.ParseIdentity(certs[0])
	if err != nil {
		return nil, nil, err
	}
	return conn, tlsAuthInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, id}, nil
}

// plainAuthInfo is gRPC's AuthInfo of a connection without TLS.
type plainAuthInfo struct{ credentials.CommonAuthInfo }

// AuthType returns the name of this type.
func (plainAuthInfo) AuthType() string { return "plain" }
