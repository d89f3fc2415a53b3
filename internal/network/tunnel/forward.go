package tunnel

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// Splice copies between two connections until one ends, and closes both.
func Splice(a, b net.Conn) {
	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // any error ends the connection, and the client dials again
		_, _ = a.Close(), b.Close()
	}
	var wg sync.WaitGroup
	wg.Go(func() { forward(a, b) })
	forward(b, a)
	wg.Wait()
}

// ForwardPipe is [ServePipe] outside of a server: it forwards the client's connections to the servers of the token. If the client has
// never reached one, it returns why.
func ForwardPipe(ctx context.Context, pipe io.ReadWriteCloser, token string, leave <-chan struct{}) error {
	parsed, err := ParseToken(token)
	var d *Dialer
	if err == nil {
		d, err = NewDialer(parsed, nil)
	}
	if err != nil {
		_ = pipe.Close()
		return err
	}
	var reached atomic.Bool
	var failure atomic.Pointer[error]
	err = ServePipe(ctx, pipe, token, leave, func(client net.Conn) {
		defer client.Close()
		server, err := d.ConnectForClient(ctx)
		if err != nil {
			failure.Store(&err)
			return
		}
		reached.Store(true)
		Splice(client, server)
	})
	if last := failure.Load(); last != nil && !reached.Load() {
		return *last
	}
	return err
}

// ConnectForClient returns a connection to a server, for a client that cannot dial itself. Each call tries another server first: only
// the client sees whether one has a leader.
func (d *Dialer) ConnectForClient(ctx context.Context) (net.Conn, error) {
	server, index, err := d.connect(ctx)
	if err == nil {
		d.first.Store(int64((index + 1) % len(d.token.Servers)))
	}
	return server, err
}

// NewPlainDialer returns a dialer for [Dialer.ConnectForClient] whose clients make their own handshake, with TLS up to the server.
func NewPlainDialer(servers []string) *Dialer {
	d, _ := NewDialer(Token{Servers: servers}, nil) // only a CA can be invalid
	d.isPlain = true
	return d
}
