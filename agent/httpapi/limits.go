package httpapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits bound how much callers can use of an agent; a zero field takes its default.
type Limits struct {
	Files       int           // the process's limit on open files; 0 if unknown, which limits nothing
	Connections int           // concurrent
	PerAddress  int           // concurrent, from one IP address
	Waits       int           // concurrent blocking reads and streams
	Header      time.Duration // timeout for a request's header
	Heartbeat   time.Duration // interval between heartbeats of idle streams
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
	filesPerConnection           = 4
	connectionsPerAddressDivisor = 4
)

func (l Limits) withDefaults() Limits {
	connections, perAddress := defaultConnections, defaultPerAddress
	if l.Files > 0 && l.Connections == 0 {
		connections = min(connections, max(1, l.Files/filesPerConnection))
		perAddress = min(perAddress, max(1, connections/connectionsPerAddressDivisor))
	}
	return Limits{
		Connections: cmp.Or(l.Connections, connections), PerAddress: cmp.Or(l.PerAddress, perAddress),
		Waits: cmp.Or(l.Waits, defaultWaits), Header: cmp.Or(l.Header, headerTimeout), Heartbeat: cmp.Or(l.Heartbeat, defaultHeartbeat),
	}
}

// semaphore limit the number of concurrent waits.
type semaphore chan struct{}

// acquire reserves a slot and returns the function that releases it.
func (s semaphore) acquire() (release func(), err error) {
	select {
	case s <- struct{}{}:
		return func() { <-s }, nil
	default:
		return nil, sheaf.TooMany.New("too many blocking reads").WithLimitf("%d at once", cap(s)).
			WithHint("try again later, or read without ?index=")
	}
}

// Limit bounds the connections of a listener, before TLS. Requests on connections over the limit get 429; connections over twice
// the limit are closed immediately.
func (a *API) Limit(l net.Listener) net.Listener {
	return &limitedListener{Listener: l, limits: a.Limits, perAddress: map[string]int{}}
}

type limitedListener struct {
	net.Listener
	limits Limits

	mu         sync.Mutex
	total      int
	perAddress map[string]int
}

// Accept implements net.Listener.
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		x := &limitedConn{Conn: c, listener: l}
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

func (l *limitedListener) admit(c *limitedConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	total, fromAddress := l.total+1, l.perAddress[c.address]+1
	if total > 2*l.limits.Connections || fromAddress > 2*l.limits.PerAddress {
		return false
	}
	l.total, l.perAddress[c.address] = total, fromAddress
	switch {
	case fromAddress > l.limits.PerAddress:
		c.limitErr = sheaf.TooMany.New("too many connections from "+c.address).WithLimitf("%d at once", l.limits.PerAddress).
			WithHint("close some, or raise http.max_connections_per_address")
	case total > l.limits.Connections:
		c.limitErr = sheaf.TooMany.New("too many connections").WithLimitf("%d at once", l.limits.Connections).
			WithHint("try again later, or raise http.max_connections")
	}
	return true
}

type limitedConn struct {
	net.Conn
	listener *limitedListener
	address  string
	limitErr error // why its requests are rejected; nil if they are not
	once     sync.Once
}

// Close implements net.Conn.
func (c *limitedConn) Close() error {
	c.once.Do(func() {
		c.listener.mu.Lock()
		defer c.listener.mu.Unlock()
		c.listener.total--
		c.listener.perAddress[c.address]--
		if c.listener.perAddress[c.address] == 0 {
			delete(c.listener.perAddress, c.address)
		}
	})
	return c.Conn.Close()
}

type limitErrKey struct{}

// connContext stores in ctx why requests of a connection are rejected.
func (a *API) connContext(ctx context.Context, c net.Conn) context.Context {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	l, ok := c.(*limitedConn)
	if !ok {
		return ctx
	}
	if l.limitErr != nil {
		return context.WithValue(ctx, limitErrKey{}, l.limitErr)
	}
	return a.withAdmitError(ctx, l.Conn)
}

// connectionLimitError returns why a request's connection exceeds a limit, or nil.
func connectionLimitError(r *http.Request) error {
	err, _ := r.Context().Value(limitErrKey{}).(error)
	return err
}

// announceHeartbeat lets the reader of a stream notice a silent connection.
func (a *API) announceHeartbeat(w http.ResponseWriter) {
	w.Header().Set(api.HeaderHeartbeat, a.Limits.Heartbeat.String())
}
