package httpapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits bound how much callers can use of an agent; a zero field takes its default.
type Limits struct {
	Files       int           // the process's limit on open files; 0 if unknown, which limits nothing
	Connections int           // concurrent
	PerAddress  int           // concurrent, from one IP address
	Waits       int           // concurrent blocking reads and streams
	Header      time.Duration // timeout for a request's header
	Beat        time.Duration // interval between heartbeats of idle streams
}

// The defaults. A connection costs about 20 kB and a file descriptor. Each agent forwards requests to the leader from a
// single address, so one address may need many connections.
const (
	defaultConnections = 8192
	defaultPerAddress  = 1024
	defaultWaits       = 4096
	headerTimeout      = 10 * time.Second
)

// The defaults as shares of the process's limit on open files. Up to twice the limit of connections are open for a
// moment, and raft, disks and tasks need files, too. One address gets at most a quarter of the connections, or half of
// them for a moment.
const (
	filesPerConnection = 4
	addresses          = 4
)

func (l Limits) filled() Limits {
	connections, perAddress := defaultConnections, defaultPerAddress
	if l.Files > 0 && l.Connections == 0 {
		connections = min(connections, max(1, l.Files/filesPerConnection))
		perAddress = min(perAddress, max(1, connections/addresses))
	}
	return Limits{
		Connections: cmp.Or(l.Connections, connections), PerAddress: cmp.Or(l.PerAddress, perAddress),
		Waits: cmp.Or(l.Waits, defaultWaits), Header: cmp.Or(l.Header, headerTimeout), Beat: cmp.Or(l.Beat, defaultBeat),
	}
}

// slots limit the number of concurrent waits.
type slots chan struct{}

// take reserves a slot and returns the function that releases it.
func (s slots) take() (release func(), err error) {
	select {
	case s <- struct{}{}:
		return func() { <-s }, nil
	default:
		return nil, sheaf.TooMany.New("too many blocking reads").WithLimitf("%d at once", cap(s)).
			WithHint("try again later, or read without ?index=")
	}
}

// Limit bounds the connections of a listener, before TLS. Requests on connections over the limit get 429; connections
// over twice the limit are closed at once.
func (a *API) Limit(l net.Listener) net.Listener {
	return &limited{Listener: l, limits: a.Limits, from: map[string]int{}}
}

type limited struct {
	net.Listener
	limits Limits

	mu   sync.Mutex
	all  int
	from map[string]int
}

// Accept implements net.Listener.
func (l *limited) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		x := &limitedConn{Conn: c, of: l}
		x.address, _, err = net.SplitHostPort(c.RemoteAddr().String())
		if err != nil {
			x.address = c.RemoteAddr().String()
		}
		if l.admit(x) {
			return x, nil
		}
		_ = c.Close()
	}
}

func (l *limited) admit(c *limitedConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	all, here := l.all+1, l.from[c.address]+1
	if all > 2*l.limits.Connections || here > 2*l.limits.PerAddress {
		return false
	}
	l.all, l.from[c.address] = all, here
	switch {
	case here > l.limits.PerAddress:
		c.over = sheaf.TooMany.New("too many connections from "+c.address).WithLimitf("%d at once", l.limits.PerAddress).
			WithHint("close some, or raise http.max_connections_per_address")
	case all > l.limits.Connections:
		c.over = sheaf.TooMany.New("too many connections").WithLimitf("%d at once", l.limits.Connections).
			WithHint("try again later, or raise http.max_connections")
	}
	return true
}

type limitedConn struct {
	net.Conn
	of      *limited
	address string
	over    error // why its requests are refused; nil if they are not
	once    sync.Once
}

// Close implements net.Conn.
func (c *limitedConn) Close() error {
	c.once.Do(func() {
		c.of.mu.Lock()
		defer c.of.mu.Unlock()
		c.of.all--
		if c.of.from[c.address]--; c.of.from[c.address] == 0 {
			delete(c.of.from, c.address)
		}
	})
	return c.Conn.Close()
}

type overKey struct{}

// connContext stores in ctx why requests of a connection are refused.
func (a *API) connContext(ctx context.Context, c net.Conn) context.Context {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	l, ok := c.(*limitedConn)
	if !ok {
		return ctx
	}
	if l.over != nil {
		return context.WithValue(ctx, overKey{}, l.over)
	}
	return a.withStranger(ctx, l.Conn)
}

// overLimit returns why a request's connection exceeds a limit, or nil.
func overLimit(r *http.Request) error {
	err, _ := r.Context().Value(overKey{}).(error)
	return err
}
