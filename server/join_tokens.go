package server

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net"
	"time"

	"github.com/sheaf-run/agent/internal/network/tunnel"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/gateway"
	"github.com/sheaf-run/agent/sheaf"
)

// maxTokenServers bounds the addresses in a join token: a host of an HPC site has a few, and a region has at most seven servers.
const maxTokenServers = 32

// CreateJoinToken creates a token for a pool, and returns it with its encoded form, which contains the secret. Without servers it has the
// addresses of the raft configuration. shape is "", unless the token is for pods.
func (s *Server) CreateJoinToken(ctx context.Context, pool, shape string, namespaces, servers []string,
	ttl time.Duration) (sheaf.JoinToken, string, error) {
	if len(servers) > maxTokenServers {
		return sheaf.JoinToken{}, "", sheaf.Invalid.Errorf("the token has %d server addresses", len(servers)).WithField("servers").
			WithLimitf("%d", maxTokenServers)
	}
	for _, address := range servers {
		if err := tunnel.CheckAddress(address); err != nil {
			return sheaf.JoinToken{}, "", err
		}
	}
	if len(servers) == 0 {
		for _, p := range s.node.Peers() {
			servers = append(servers, p.Address)
		}
	}
	var id [6]byte
	_, _ = rand.Read(id[:]) // never fails
	token := tunnel.Token{ID: hex.EncodeToString(id[:]), Secret: rand.Text(), Region: s.config.Region, Servers: servers}
	if keys := s.config.Dialer.Keys; keys != nil {
		token.CAs = keys.CAs()
	}
	digest := sha256.Sum256([]byte(token.Secret))
	if _, err := s.write(ctx,
		&fsm.WriteJoinToken{Id: token.ID, Pool: pool, Shape: shape, Namespaces: namespaces, SecretDigest: digest[:],
			TtlMs: ttl.Milliseconds()}); err != nil {
		return sheaf.JoinToken{}, "", err
	}
	stored := s.store.Snapshot().JoinToken(token.ID)
	if stored == nil {
		return sheaf.JoinToken{}, "", sheaf.Conflict.New("the join token was revoked meanwhile")
	}
	return stored.Public(), token.Encode(), nil
}

// RevokeJoinToken deletes a token, which disconnects its clients.
func (s *Server) RevokeJoinToken(ctx context.Context, id string) error {
	_, err := s.write(ctx, &fsm.WriteJoinToken{Id: id, Revoke: true})
	return err
}

// AcceptTransient serves the transient clients that connect to a listener, until ctx is done.
func (s *Server) AcceptTransient(ctx context.Context, l net.Listener) { s.gateway.Accept(ctx, l) }

// ServeTransient serves one connection of a transient client, until it ends or ctx is done.
func (s *Server) ServeTransient(ctx context.Context, conn net.Conn) { s.gateway.Serve(ctx, conn) }

func (s *Server) newGateway() *gateway.Gateway {
	return gateway.New(gateway.Config{
		Region: s.config.Region, Dialer: s.config.Dialer, Snapshot: s.store.Snapshot, Leader: s.node.Leader, Servers: s.service,
		Relays: s.relays(), Dial: s.nodes.Conn, Audit: s.config.AuditJoin, ACL: s.config.ACL, Logger: s.config.Logger,
	})
}
