package httpapi

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/gossip"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// forwardedBy lists the agents that forwarded a request, one value each.
	forwardedBy = "X-Sheaf-Forwarded"
	// maxPassed is how often a request may be forwarded: from a client to a server, and from that server to the leader.
	// It stops loops between two servers that each take the other for the leader.
	maxPassed = 2
)

// here reports whether every agent answers requests for this path itself.
func here(path string) bool {
	return strings.HasPrefix(path, "/v1/agent/") || path == "/v1/metrics" || path == "/v1/openapi.json" || !strings.HasPrefix(path, "/v1/")
}

// forward forwards requests to the leader, unless they concern this agent, or this agent is a server and they allow a
// stale answer, read events, which are the same on all servers, or list the regions.
func (a *API) forward(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if here(r.URL.Path) || a.Regions != nil && ofRegions(r.URL.Path) || a.Server != nil &&
			(a.Server.Leads() || r.URL.Path == "/v1/events" || ofRegions(r.URL.Path) || r.URL.Query().Get("stale") == "true") {
			next.ServeHTTP(w, r)
			return
		}
		if a.Server != nil {
			timer := time.NewTimer(leaderWait)
			_, self, err := a.awaitLeader(r.Context(), timer.C, "")
			timer.Stop()
			if err != nil {
				writeProblem(w, a.log, err)
				return
			}
			if self {
				next.ServeHTTP(w, r)
				return
			}
		}
		if len(r.Header.Values(forwardedBy)) >= maxPassed {
			writeProblem(w, a.log, sheaf.Unavailable.New("the leader is changing").WithHint("try again"))
			return
		}
		a.pass(w, r, &upstream{api: a})
	})
}

// pass forwards a request through a transport that chooses the destination.
func (a *API) pass(w http.ResponseWriter, r *http.Request, by http.RoundTripper) {
	j := journeyOf(r.Context())
	proxy := &httputil.ReverseProxy{
		Transport: by, FlushInterval: -1,
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.Header.Add(forwardedBy, a.Self().Name)
			p.Out.Header.Del("Origin")
			j.tell(p.Out.Header)
		},
		ModifyResponse: func(resp *http.Response) error {
			j.elsewhere = true
			for name := range w.Header() { // both agents set the guard's headers
				resp.Header.Del(name)
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) { writeProblem(w, a.log, err) },
	}
	proxy.ServeHTTP(w, r)
}

const (
	// leaderDialed bounds connecting to another agent's HTTP port. Together with an election it stays below the five
	// seconds after which a write must fail.
	leaderDialed = 2 * time.Second
	// leaderConns is how many idle connections to servers to keep.
	leaderConns = 64
)

func newToLeader(secured *tls.Config) *http.Transport {
	return &http.Transport{
		DialContext:     (&net.Dialer{Timeout: leaderDialed}).DialContext,
		TLSClientConfig: secured, TLSHandshakeTimeout: leaderDialed,
		MaxIdleConns: leaderConns, MaxIdleConnsPerHost: leaderConns, IdleConnTimeout: idleTimeout, DisableCompression: true,
	}
}

// urlOf returns the URL of an agent's HTTP API. Gossip is only a hint: an agent that serves HTTPS never sends tokens in
// plain text, whatever gossip says.
func (a *API) urlOf(m gossip.Member) (*url.URL, error) {
	switch {
	case (m.HTTPS || a.HTTPS) && a.LeaderTLS == nil:
		return nil, sheaf.Unavailable.Errorf("agent %s requires HTTPS, but this agent has no certificate", m.Name).
			WithHint("add a tls block to this agent's configuration")
	case m.HTTPS || a.HTTPS:
		return &url.URL{Scheme: "https", Host: m.HTTP}, nil
	}
	return &url.URL{Scheme: "http", Host: m.HTTP}, nil
}
