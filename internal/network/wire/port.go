package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/wait"
)

const (
	// firstByteTimeout is how long a new connection may stay silent before it is closed. Both protocols send data immediately, but a loaded
	// machine may be slower.
	firstByteTimeout = 5 * time.Second
	// maxUnrouted limits the number of connections that have not sent a byte, so that silent clients cannot use up
	// file descriptors. Further ones are closed immediately.
	maxUnrouted = 256
	// acceptBacklog is the number of connections that wait for Accept, for each protocol.
	acceptBacklog = 64
	// acceptBackoff is the delay after a failed accept, for example when there are no free file descriptors.
	acceptBackoff = 20 * time.Millisecond
)

// Protocol is one of the protocols that share a port.
type Protocol struct {
	Name  string // in the TLS handshake (ALPN)
	First byte   // first byte of its connections without TLS
	// KeepFirst means that the first byte belongs to the protocol. Otherwise, the dialing side adds it, and the port removes
	// it.
	KeepFirst bool
}

// Port splits the connections of a listener between protocols. With TLS it uses the protocol negotiated in the
// handshake, and without TLS the first byte.
type Port struct {
	base             net.Listener
	tls              *tls.Config // nil without TLS
	protocols        []Protocol
	listeners        []*muxListener                 // one for each protocol
	onReject         func(from net.Addr, err error) // called for failed handshakes
	firstByteTimeout time.Duration                  // see firstByteTimeout
}

// NewPort returns a port that takes ownership of l. It accepts connections once Run is called. If secured is set, it
// must check the callers' certificates; the port calls onReject for each failed handshake, which must not block.
func NewPort(l net.Listener, secured *tls.Config, onReject func(from net.Addr, err error), protocols ...Protocol) *Port {
	p := &Port{base: l, tls: secured, onReject: onReject, protocols: protocols, firstByteTimeout: firstByteTimeout}
	for range protocols {
		p.listeners = append(p.listeners, newMuxListener(l.Addr()))
	}
	return p
}

// Listener returns the listener for the i-th protocol. After closing it, further connections are rejected.
func (p *Port) Listener(i int) net.Listener { return p.listeners[i] }

// Addr returns the address of all protocols.
func (p *Port) Addr() net.Addr { return p.base.Addr() }

// Run accepts connections until ctx is done. Then it closes the listener and all connections that were not accepted by
// their protocol. It returns an error only if accepting fails permanently.
func (p *Port) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		<-ctx.Done()
		p.base.Close()
		for _, l := range p.listeners {
			l.Close()
		}
		return nil
	})
	g.Go(func() error { return p.accept(ctx) })
	if err := g.Wait(); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

func (p *Port) accept(ctx context.Context) error {
	var unrouted sync.WaitGroup
	defer unrouted.Wait()
	slots := make(chan struct{}, maxUnrouted)
	for {
		conn, err := p.base.Accept()
		if ctx.Err() != nil {
			if err == nil {
				conn.Close()
			}
			return context.Canceled
		}
		if errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("accept on %s: %w", p.base.Addr(), err)
		}
		if err != nil {
			_ = wait.Sleep(ctx, acceptBackoff) // the next iteration checks ctx
			continue
		}
		select {
		case slots <- struct{}{}:
		default:
			conn.Close()
			continue
		}
		unrouted.Go(func() {
			defer func() { <-slots }()
			p.route(ctx, conn)
		})
	}
}

// route determines the protocol of conn and passes it on, or closes it.
func (p *Port) route(ctx context.Context, conn net.Conn) {
	if p.tls != nil {
		p.handshake(ctx, conn)
		return
	}
	unwatch := context.AfterFunc(ctx, func() { conn.SetReadDeadline(time.Now()) })
	var first [1]byte
	conn.SetReadDeadline(time.Now().Add(p.firstByteTimeout))
	n, err := conn.Read(first[:])
	if !unwatch() || err != nil || n != 1 {
		conn.Close()
		return
	}
	if err := conn.SetReadDeadline(time.Time{}); err != nil {
		conn.Close()
		return
	}
	for i, protocol := range p.protocols {
		if protocol.First != first[0] {
			continue
		}
		if protocol.KeepFirst {
			conn = &replayConn{Conn: conn, first: first[0], unread: true}
		}
		p.listeners[i].deliver(conn)
		return
	}
	conn.Close()
}

// handshake limits the duration of the entire handshake, even if the bytes arrive slowly.
func (p *Port) handshake(ctx context.Context, conn net.Conn) {
	secured := tls.Server(conn, p.tls)
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if err := secured.HandshakeContext(ctx); err != nil {
		conn.Close()
		if ctx.Err() == nil {
			p.onReject(conn.RemoteAddr(), err)
		}
		return
	}
	negotiated := secured.ConnectionState().NegotiatedProtocol
	for i, protocol := range p.protocols {
		if protocol.Name == negotiated {
			p.listeners[i].deliver(secured)
			return
		}
	}
	conn.Close()
}

// replayConn returns one byte that was read to determine the protocol. Like all connections of the two protocols, it
// has one reader.
type replayConn struct {
	net.Conn
	first  byte
	unread bool
}

func (c *replayConn) Read(p []byte) (int, error) {
	if !c.unread || len(p) == 0 {
		return c.Conn.Read(p)
	}
	c.unread = false
	p[0] = c.first
	return 1, nil
}

// muxListener is the listener for one protocol of a Port.
type muxListener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{} // closed by Close
	once   sync.Once
	// deliverMu is locked shared by deliver and exclusively by Close, so that no connection is added to conns after
	// Close.
	deliverMu sync.RWMutex
}

func newMuxListener(addr net.Addr) *muxListener {
	return &muxListener{addr: addr, conns: make(chan net.Conn, acceptBacklog), closed: make(chan struct{})}
}

func (l *muxListener) deliver(conn net.Conn) {
	l.deliverMu.RLock()
	defer l.deliverMu.RUnlock()
	select {
	case <-l.closed:
		conn.Close()
		return
	default:
	}
	select {
	case l.conns <- conn:
	case <-l.closed:
		conn.Close()
	}
}

// Accept waits for the next connection. After Close it returns net.ErrClosed.
func (l *muxListener) Accept() (net.Conn, error) {
	select {
	case <-l.closed:
		return nil, net.ErrClosed
	default:
	}
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close may be called more than once. It closes connections that were not accepted.
func (l *muxListener) Close() error {
	l.once.Do(func() {
		close(l.closed)
		l.deliverMu.Lock()
		defer l.deliverMu.Unlock()
		for {
			select {
			case c := <-l.conns:
				c.Close()
			default:
				return
			}
		}
	})
	return nil
}

// Addr returns the address of the shared listener.
func (l *muxListener) Addr() net.Addr { return l.addr }
