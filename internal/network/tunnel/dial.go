package tunnel

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// staggerDelay is how long an address may stay silent before the next one is tried concurrently, as in RFC 8305.
	staggerDelay = 250 * time.Millisecond
	// connectTimeout limits TCP, the proxy and TLS together.
	connectTimeout = 4 * time.Second
	// maxProxyResponse limits the headers of a proxy's response.
	maxProxyResponse = 64 << 10
)

// Dialer opens the connections of one transient client. Its methods may be called concurrently.
type Dialer struct {
	token Token
	key   []byte
	pipe  *Pipe       // nil: TCP
	tls   *tls.Config // nil without TLS
	proxy func(*url.URL) (*url.URL, error)
	first atomic.Int64 // index of the server to try first

	isPlain  bool         // its clients make their own handshake
	gone     func()       // nil unless it is tethered
	accepted atomic.Int64 // 1 + index of the last server that accepted a connection
}

// NewDialer returns a dialer with a new key. If pipe is not nil, all connections use it instead of the token's addresses.
func NewDialer(token Token, pipe *Pipe) (*Dialer, error) {
	d := &Dialer{token: token, key: make([]byte, KeyLen), pipe: pipe, proxy: httpproxy.FromEnvironment().ProxyFunc()}
	_, _ = rand.Read(d.key) // never fails
	d.first.Store(int64(int(d.key[0]) % len(token.Servers)))
	if len(token.CAs) == 0 {
		return d, nil
	}
	var err error
	if d.tls, err = wire.TransientTLS(token.CAs, token.Region); err != nil {
		return nil, sheaf.Invalid.New("invalid join token").WithCause(err).WithField("token")
	}
	return d, nil
}

// Tether makes the dialer that of a temporary server on the local network, which never restarts. It then uses no proxy. The channel is
// closed when an address that has worked refuses a connection. Call it before Dial.
func (d *Dialer) Tether() (gone <-chan struct{}) {
	closed := make(chan struct{})
	d.gone, d.proxy = sync.OnceFunc(func() { close(closed) }), func(*url.URL) (*url.URL, error) { return nil, nil }
	return closed
}

// Dial connects to the leader through any server. An error of class Denied is permanent.
func (d *Dialer) Dial(ctx context.Context, purpose Purpose) (net.Conn, Reply, error) {
	conn, server, err := d.connect(ctx)
	if err != nil {
		return nil, Reply{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, HandshakeTimeout)
	defer cancel()
	unwatch := context.AfterFunc(ctx, func() { _ = conn.Close() })
	var reply Reply
	if err = Write(conn, Hello{Purpose: purpose, Token: d.token.ID, Secret: d.token.Secret, Key: d.key}); err == nil {
		err = Read(conn, &reply)
	}
	if !unwatch() {
		err = ctx.Err()
	}
	if err != nil {
		err = sheaf.Unavailable.Errorf("no response from %s", d.describe(server)).WithCause(err).
			WithHint("check that this is the RPC port of a server; without TLS or ACLs, one on loopback serves only its own user and root")
	} else if err = reply.Err(); err == nil {
		d.first.Store(int64(server))
		d.accepted.Store(int64(server) + 1)
		return conn, reply, nil
	}
	d.first.Store(int64((server + 1) % len(d.token.Servers)))
	_ = conn.Close()
	return nil, Reply{}, err
}

func (d *Dialer) describe(server int) string {
	if d.pipe != nil {
		return "the other end of the pipe"
	}
	return d.token.Servers[server]
}

// connect returns a connection to the first server that accepts one, and that server's index.
func (d *Dialer) connect(ctx context.Context) (net.Conn, int, error) {
	if d.pipe != nil {
		conn, err := d.pipe.session.Open()
		return conn, 0, err
	}
	type attempt struct {
		conn   net.Conn
		server int
		err    error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	servers, first, results := d.token.Servers, int(d.first.Load()), make(chan attempt)
	var causes []string
	for started := 0; len(causes) < len(servers); {
		var stagger <-chan time.Time
		if started < len(servers) {
			server := (first + started) % len(servers)
			started, stagger = started+1, time.After(staggerDelay)
			go func() {
				conn, err := d.connectTo(ctx, servers[server])
				select {
				case results <- attempt{conn, server, err}:
				case <-ctx.Done():
					if err == nil {
						_ = conn.Close()
					}
				}
			}()
		}
		select {
		case a := <-results:
			if a.err == nil {
				return a.conn, a.server, nil
			}
			if d.gone != nil && d.accepted.Load() == int64(a.server)+1 && errors.Is(a.err, syscall.ECONNREFUSED) {
				d.gone()
			}
			causes = append(causes, fmt.Sprintf("%s: %v", servers[a.server], a.err))
		case <-stagger:
		case <-ctx.Done():
			return nil, 0, ctx.Err()
		}
	}
	if d.gone != nil {
		return nil, 0, sheaf.Unavailable.New("cannot reach the command: " + strings.Join(causes, "; ")).
			WithHint("name an address and port that this machine can reach: agent run -advertise HOST:PORT")
	}
	return nil, 0, sheaf.Unavailable.New("cannot reach a server: " + strings.Join(causes, "; ")).
		WithHint("set HTTPS_PROXY, or create a token with an address that this machine can reach: agent pool token POOL -server HOST:PORT")
}

func (d *Dialer) connectTo(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	proxy, err := d.proxy(&url.URL{Scheme: "https", Host: address})
	if err != nil {
		return nil, errors.New("HTTPS_PROXY is not a URL") // the error would quote its password
	}
	var conn net.Conn
	if proxy == nil {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
	} else if conn, err = connectProxy(ctx, proxy, address); err != nil {
		err = fmt.Errorf("proxy %s: %w", proxy.Host, err)
	}
	if err != nil || d.isPlain {
		return conn, err
	}
	return wire.OpenTransient(ctx, conn, d.tls)
}

// connectProxy opens a connection to address with HTTP's CONNECT.
func connectProxy(ctx context.Context, proxy *url.URL, address string) (conn net.Conn, err error) {
	switch proxy.Scheme {
	case "http":
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), "80")))
	case "https":
		conn, err = new(tls.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), "443")))
	default:
		err = fmt.Errorf("unsupported scheme %q: use http or https", proxy.Scheme)
	}
	if err != nil {
		return nil, err
	}
	unwatch := context.AfterFunc(ctx, func() { _ = conn.Close() })
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: address}, Host: address, Header: http.Header{}}
	if user := proxy.User; user != nil {
		password, _ := user.Password()
		req.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	if err = req.Write(conn); err == nil {
		// The server sends nothing before the client has, so the reader buffers none of its bytes.
		var resp *http.Response
		resp, err = http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxProxyResponse)), req) //nolint:bodyclose // the body is conn
		if err == nil && resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("CONNECT failed: %s", resp.Status)
		}
	}
	if !unwatch() {
		err = ctx.Err()
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}
