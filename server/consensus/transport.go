package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// A raft connection begins with this handshake: a format byte and the ID of the dialer's cluster, or zeros if it has none. If servers of
// different clusters reach each other by accident, the connection ends here, before raft sees a higher term from the other cluster. A
// server without a cluster joins the cluster of the first server that connects to it, so entries of two clusters never end up in one log.
const (
	handshakeFormat = 1
	clusterIDSize   = 32
	handshakeSize   = 1 + clusterIDSize
	// handshakeTimeout limits the time to write the handshake, which fits any socket buffer.
	handshakeTimeout = 5 * time.Second
)

// streamLayer is the raft.StreamLayer over the mux.
type streamLayer struct {
	net.Listener
	address net.Addr // address of this server, for others
	dial    func(ctx context.Context, address string) (net.Conn, error)
	cluster func() string              // ID of this server's cluster, or empty
	join    func(cluster string) error // sets the cluster of a server that has none
	log     *slog.Logger

	mu     sync.Mutex
	open   map[*raftConn]bool // raft does not close accepted connections itself
	closed bool
	done   chan struct{} // closed by Close
}

// Close closes all open connections and rejects new ones.
func (s *streamLayer) Close() error {
	err := s.Listener.Close()
	s.mu.Lock()
	if !s.closed {
		close(s.done)
	}
	s.closed = true
	open := s.open
	s.open = nil
	s.mu.Unlock()
	for c := range open {
		c.Conn.Close()
	}
	return err
}

// track registers a connection, so that Close closes it.
func (s *streamLayer) track(c *raftConn) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		c.Conn.Close()
		return nil, net.ErrClosed
	}
	if s.open == nil {
		s.open = map[*raftConn]bool{}
	}
	s.open[c] = true
	return c, nil
}

type advertisedAddr string

func (advertisedAddr) Network() string  { return "tcp" }
func (a advertisedAddr) String() string { return string(a) }

// Addr returns the address that raft sends to other servers.
func (s *streamLayer) Addr() net.Addr { return s.address }

// Dial connects to another server's raft.
func (s *streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := s.dial(ctx, string(address))
	if err != nil {
		return nil, err
	}
	handshake := make([]byte, handshakeSize)
	handshake[0] = handshakeFormat
	copy(handshake[1:], s.cluster())
	conn.SetWriteDeadline(time.Now().Add(handshakeTimeout))
	if _, err := conn.Write(handshake); err != nil {
		conn.Close()
		return nil, fmt.Errorf("handshake with %s: %w", address, err)
	}
	if err := conn.SetWriteDeadline(time.Time{}); err != nil {
		conn.Close()
		return nil, fmt.Errorf("handshake with %s: %w", address, err)
	}
	return s.track(&raftConn{Conn: conn, layer: s, handshakeDone: true})
}

// Accept returns a connection whose handshake is checked at the first read.
func (s *streamLayer) Accept() (net.Conn, error) {
	conn, err := s.Listener.Accept()
	if err != nil {
		if errors.Is(err, net.ErrClosed) {
			<-s.done // wait for Close: raft would call Accept in a busy loop
		}
		return nil, err
	}
	return s.track(&raftConn{Conn: conn, layer: s})
}

// raftConn is a raft connection. An accepted one checks its handshake at the first Read. Like all raft connections, it has one reader.
type raftConn struct {
	net.Conn
	layer         *streamLayer
	handshakeDone bool
}

func (c *raftConn) Read(p []byte) (int, error) {
	if !c.handshakeDone {
		if err := c.readHandshake(); err != nil {
			return 0, err
		}
		c.handshakeDone = true
	}
	return c.Conn.Read(p)
}

// Close may be called more than once.
func (c *raftConn) Close() error {
	c.layer.mu.Lock()
	delete(c.layer.open, c)
	c.layer.mu.Unlock()
	return c.Conn.Close()
}

func (c *raftConn) readHandshake() error {
	var g [handshakeSize]byte
	if _, err := io.ReadFull(c.Conn, g[:]); err != nil {
		return err
	}
	ownCluster, remote := c.layer.cluster(), string(g[1:])
	if g[0] != handshakeFormat {
		return fmt.Errorf("%s uses handshake format %d, not %d", c.RemoteAddr(), g[0], handshakeFormat)
	}
	if g[1] == 0 || ownCluster == remote {
		return nil
	}
	if ownCluster == "" {
		return c.layer.join(remote)
	}
	c.layer.log.Warn("rejected a server of another cluster", "from", c.RemoteAddr(), "cluster", remote, "ours", ownCluster)
	return fmt.Errorf("%s belongs to cluster %s, not %s", c.RemoteAddr(), remote, ownCluster)
}

// raftLogger returns a logger for raft that writes to log. A sole voter's warnings are logged at level debug, because they are about its
// own election at every start.
func raftLogger(log *slog.Logger, alone bool) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Output: io.Discard, Level: hclog.Off})
	l.RegisterSink(slogSink{log, alone})
	return l
}

// slogSink forwards hclog's records to slog.
type slogSink struct {
	log   *slog.Logger
	alone bool
}

// Accept forwards one record. Raft's messages about each step are useful only to developers.
func (s slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	l := slog.LevelDebug
	switch level {
	case hclog.Warn:
		if !s.alone {
			l = slog.LevelWarn
		}
	case hclog.Error: // raft retries; disk errors are fatal
		l = slog.LevelWarn
	}
	ctx := context.Background()
	if !s.log.Enabled(ctx, l) {
		return
	}
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			if format, ok := f[0].(string); ok {
				args[i] = fmt.Sprintf(format, f[1:]...)
			}
		}
	}
	s.log.Log(ctx, l, name+": "+msg, args...)
}
