package admission

import (
	"context"
	"crypto/tls"
	"net"
	"sync"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Guard is the gRPC listener of a server. It admits a client only while its key is a member's, because a certificate outlasts a removal.
// It admits all servers, so that one whose log lags can catch up.
type Guard struct {
	net.Listener
	Snapshot func() *state.Snapshot

	clients sync.Map // of *wire.WatchedConn, to a function that reports whether it is still admitted
}

// Accept implements net.Listener.
func (g *Guard) Accept() (net.Conn, error) {
	for {
		conn, err := g.Listener.Accept()
		if err != nil {
			return nil, err
		}
		secured := conn.(*tls.Conn)
		cert := secured.ConnectionState().PeerCertificates[0] // the handshake has verified it
		id, err := pki.ParseIdentity(cert)
		if err == nil && id.Role == pki.Server {
			return conn, nil
		}
		isMember := func() bool {
			m := g.Snapshot().Member(sheaf.MemberClient, id.Name)
			return m != nil && m.Key == pki.KeyDigest(cert)
		}
		watched := wire.Watch(conn)
		g.clients.Store(watched, isMember) // before the check, so that Run misses no removal
		go func() {
			<-watched.Closed()
			g.clients.Delete(watched)
		}()
		if isMember() {
			return watched, nil
		}
		cut(watched)
	}
}

// Run closes the connections of removed clients, until ctx is done.
func (g *Guard) Run(ctx context.Context) {
	for ctx.Err() == nil {
		snap := g.Snapshot()
		changed := snap.WatchMembers()
		for conn, isMember := range g.clients.Range {
			if !isMember.(func() bool)() {
				cut(conn.(*wire.WatchedConn))
			}
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-snap.Abandoned():
		}
	}
}

// cut closes a connection without waiting for its peer.
func cut(conn *wire.WatchedConn) {
	_ = conn.Conn.(*tls.Conn).NetConn().Close()
	_ = conn.Close()
}
