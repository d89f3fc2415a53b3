// Package proxy forwards HTTP API requests that an agent cannot serve itself: from a client to a server, from a server to the
// leader, and to other regions of the federation.
//
// A request is retried on another server only if it was not sent, or if it is a GET without a body. The proxy checks no
// permissions: the agent that serves the request does. All methods may be called concurrently.
package proxy

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// HeaderForwardedBy lists the agents that forwarded a request, one value each.
	HeaderForwardedBy = "X-Sheaf-Forwarded"
	// maxHops is how often a request may be forwarded: from a client to a server that is loading, to a follower, and to the leader.
	// It stops loops between two servers that each consider the other the leader.
	maxHops = 3
	// lingerTimeout is how long the rest of a rejected body is read. The caller needs that time to notice the response.
	lingerTimeout = 5 * time.Second
)

// Leadership is a server's view of who leads its region.
type Leadership interface {
	// IsLeader reports whether this server is the leader and ready to serve.
	IsLeader() bool
	// Leader returns the leader's RPC address, or "", and whether it is this server.
	Leader() (address string, self bool)
	// Loading reports whether this server still reads its data directory. Meanwhile it hears from no leader.
	Loading() bool
	// LeaderChanged returns a channel that is closed when one of them changes.
	LeaderChanged() <-chan struct{}
}

// Config configures a Proxy.
type Config struct {
	Server  Leadership // nil if this agent is not a server
	Gossip  *gossip.Pool
	Regions Regions // nil if this agent is not in a federation
	Self    func() api.Self

	// ServerTLS is the TLS configuration for requests to servers, and AgentTLS returns the one for the agent with a name. Both
	// are nil without keys. HTTPS restricts forwarding to HTTPS.
	ServerTLS *tls.Config
	AgentTLS  func(name string) *tls.Config
	HTTPS     bool

	// WriteError sends an error response.
	WriteError func(http.ResponseWriter, error)
	// OnRequest may add headers to a request before it is forwarded or sent to another region.
	OnRequest func(context.Context, http.Header)
	// OnResponse is called when another agent has responded to a forwarded request.
	OnResponse func(context.Context)
	// AcquireSlot limits the number of concurrent searches for runs.
	AcquireSlot func() (release func(), err error)
}

// Proxy forwards the requests of one agent.
type Proxy struct {
	conf      Config
	transport *http.Transport        // to servers
	preferred atomic.Pointer[string] // RPC address of the server to try first, if any server will do
	homes     homeCache
}

// New returns a proxy. It opens no connections yet.
func New(conf Config) *Proxy { return &Proxy{conf: conf, transport: newTransport(conf.ServerTLS)} }

// IsAgentLocal reports whether every agent serves this path itself.
func IsAgentLocal(path string) bool {
	return strings.HasPrefix(path, "/v1/agent/") || path == "/v1/metrics" || path == "/v1/openapi.json" || !strings.HasPrefix(path, "/v1/")
}

// servesLocally reports whether a request needs no forwarding. Any server serves stale reads, the list of regions, and events,
// which are the same on all servers.
func (p *Proxy) servesLocally(r *http.Request) bool {
	path, server := r.URL.Path, p.conf.Server
	return IsAgentLocal(path) || p.conf.Regions != nil && listsRegions(path) ||
		server != nil && (server.IsLeader() || path == "/v1/events" || listsRegions(path) || r.URL.Query().Get("stale") == "true")
}

// ToLeader is a middleware that forwards requests to the leader, unless this agent can serve them.
func (p *Proxy) ToLeader(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		local := p.servesLocally(r)
		var err error
		if !local && p.conf.Server != nil {
			deadline := time.Now().Add(leaderTimeout)
			if relay := p.awaitRelay(r, deadline); relay != nil {
				p.Forward(w, r, relay)
				return
			}
			_, local, err = p.awaitLeader(r.Context(), time.After(time.Until(deadline)), "")
		}
		switch {
		case err != nil:
			p.conf.WriteError(w, err)
		case local:
			next.ServeHTTP(w, r)
		case len(r.Header.Values(HeaderForwardedBy)) >= maxHops:
			p.conf.WriteError(w, sheaf.Unavailable.New("the leader is changing").WithHint(sheaf.HintTryAgain))
		default:
			p.Forward(w, r, p.ServerTransport())
		}
	})
}

// awaitRelay returns a transport to the other servers if this one is loading, which takes as long as its state is large. They
// may have a leader meanwhile. It waits for gossip to find one of them, and returns nil if the request should stay here.
func (p *Proxy) awaitRelay(r *http.Request, deadline time.Time) *upstream {
	path := r.Header.Values(HeaderForwardedBy)
	for {
		leaderChanged, membersChanged := p.conf.Server.LeaderChanged(), p.conf.Gossip.Changed()
		if !p.conf.Server.Loading() || len(path) >= maxHops-1 { // the last hop is for the leader
			return nil
		}
		if u := (&upstream{Proxy: p, visited: append(slices.Clone(path), p.conf.Self().Name)}); len(u.candidates(nil)) > 0 {
			return u
		}
		select {
		case <-leaderChanged:
		case <-membersChanged:
		case <-r.Context().Done():
			return nil
		case <-time.After(time.Until(deadline)):
			return nil
		}
	}
}

// Forward forwards a request through a transport, which chooses the destination, and streams the response back.
func (p *Proxy) Forward(w http.ResponseWriter, r *http.Request, transport http.RoundTripper) {
	linger := false
	reverse := &httputil.ReverseProxy{
		Transport: transport, FlushInterval: -1,
		Rewrite: func(req *httputil.ProxyRequest) {
			req.Out.Header.Add(HeaderForwardedBy, p.conf.Self().Name)
			req.Out.Header.Del("Origin")
			// The transport does not wait for 100 Continue, and with this header a server resets the connection on an unread body.
			req.Out.Header.Del("Expect")
			p.conf.OnRequest(r.Context(), req.Out.Header)
		},
		ModifyResponse: func(resp *http.Response) error {
			p.conf.OnResponse(r.Context())
			for name := range w.Header() { // both agents set the security headers
				resp.Header.Del(name)
			}
			linger = resp.StatusCode >= http.StatusBadRequest && hasBody(r) && r.ProtoMajor == 1
			if linger { // to keep the connection, net/http would wait for more of the body before it sends the response
				w.Header().Set("Connection", "close")
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) { p.conf.WriteError(w, err) },
	}
	out := *r
	if hasBody(r) { // the proxy would close it before discardBody has read it
		defer r.Body.Close()
		out.Body = io.NopCloser(r.Body)
	}
	reverse.ServeHTTP(w, &out)
	if linger {
		discardBody(w, r)
	}
}

// discardBody sends the response, and reads what the caller still sends. Closing a connection with unread data would reset it,
// and the caller could lose the response. All errors mean that there is nothing left to wait for.
func discardBody(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	_ = control.Flush()
	_ = control.SetReadDeadline(time.Now().Add(lingerTimeout))
	_, _ = io.Copy(io.Discard, r.Body)
}
