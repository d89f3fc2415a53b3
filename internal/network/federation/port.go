package federation

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
)

// The protocols of the port, in the order of its listeners.
const (
	protocolGossip = iota
	protocolHTTP
	protocolGRPC
)

// protocols distinguishes the connections: with TLS by name, and without by a first byte that the dialing side adds.
var protocols = []wire.Protocol{
	protocolGossip: {Name: "sheaf-gossip", First: 'g'},
	protocolHTTP:   {Name: "http/1.1", First: 'h'},
	protocolGRPC:   {Name: "h2", First: 's'},
}

const (
	// dialTimeout limits the time to set up a connection, including the handshake.
	dialTimeout = 3 * time.Second
	// rejectLogInterval is the minimum time between two records of rejected connections, so that nobody can flood the log.
	rejectLogInterval = time.Second
)

// keepAlive finds the end of connections to silent hosts within 20 s, also while they only receive.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 3}

func (f *Federation) newPort(l net.Listener) *wire.Port {
	if f.conf.Trust == nil {
		return wire.NewPort(l, nil, nil, protocols...)
	}
	var names []string
	for _, p := range protocols {
		names = append(names, p.Name)
	}
	secured := wire.AcceptTLS(f.conf.Trust.Keys(), func(s tls.ConnectionState) error {
		_, err := f.verifyServer(s, x509.ExtKeyUsageClientAuth)
		return err
	}, names...)
	epoch := time.Now().Add(-rejectLogInterval)
	var last atomic.Int64 // when the last rejection was logged, since epoch
	return wire.NewPort(l, secured, func(from net.Addr, err error) {
		now := int64(time.Since(epoch))
		if before := last.Load(); now-before >= int64(rejectLogInterval) && last.CompareAndSwap(before, now) {
			f.log.Warn("rejected a connection to the federation port", "from", from, "error", err)
		}
	}, protocols...)
}

// verifyServer returns the holder of the peer's certificate, who must be a server.
func (f *Federation) verifyServer(s tls.ConnectionState, usage x509.ExtKeyUsage) (pki.Holder, error) {
	h, err := f.conf.Trust.Verify(s.PeerCertificates, usage)
	if err == nil && h.Role != pki.Server {
		err = fmt.Errorf("%s is not a server, and only servers may use the federation port", h)
	}
	return h, err
}

// dial connects to the federation port at address. If verify is set, it must accept the holder of the certificate there.
func (f *Federation) dial(ctx context.Context, address string, protocol int, verify func(pki.Holder) error) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	dialer := net.Dialer{KeepAliveConfig: keepAlive}
	p := protocols[protocol]
	if f.conf.Trust == nil {
		conn, err := dialer.DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		if _, err := conn.Write([]byte{p.First}); err != nil {
			conn.Close()
			return nil, err
		}
		return conn, nil
	}
	secured := tls.Dialer{NetDialer: &dialer, Config: wire.DialTLS(f.conf.Trust.Keys(), func(s tls.ConnectionState) error {
		h, err := f.verifyServer(s, x509.ExtKeyUsageServerAuth)
		if err != nil || verify == nil {
			return err
		}
		return verify(h)
	}, p.Name)}
	conn, err := secured.DialContext(ctx, "tcp", address)
	f.track(conn)
	return conn, err
}

// dialWith makes a transport connect through a function, which secures the connections itself.
func (f *Federation) dialWith(t *http.Transport, connect func(ctx context.Context, address string) (net.Conn, error)) {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return connect(ctx, address) }
	if f.conf.Trust != nil {
		t.DialTLSContext = dial
	} else {
		t.DialContext = dial
	}
}
