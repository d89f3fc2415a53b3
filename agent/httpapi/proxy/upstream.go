package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// leaderTimeout bounds how long a request waits for a leader: an election takes about a second, and without a quorum a write
	// must fail within five.
	leaderTimeout = 2500 * time.Millisecond
	// leaderGrace is how long an agent that has lost the leadership or left gossip may take to begin its response. It may have
	// applied the request and be about to respond.
	leaderGrace = time.Second
	// dialTimeout bounds connecting to another agent's HTTP port. Together with an election it stays below the five seconds after
	// which a write must fail.
	dialTimeout = 2 * time.Second
	// maxIdleConns is how many idle connections to servers to keep.
	maxIdleConns = 64
	// IdleTimeout is how long both ends keep an idle connection open.
	IdleTimeout = 2 * time.Minute
)

var errLeaderChanged = errors.New("the leader changed or does not answer")

func newTransport(conf *tls.Config) *http.Transport {
	return &http.Transport{
		DialContext:     (&net.Dialer{Timeout: dialTimeout}).DialContext,
		TLSClientConfig: conf, TLSHandshakeTimeout: dialTimeout,
		MaxIdleConns: maxIdleConns, MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: IdleTimeout, DisableCompression: true,
	}
}

// ServerTransport returns a transport from a server to the leader, or from a client to any server.
func (p *Proxy) ServerTransport() http.RoundTripper { return &upstream{Proxy: p} }

// AgentTransport returns a transport to one agent of this region.
func (p *Proxy) AgentTransport(m gossip.Member) http.RoundTripper {
	return &upstream{Proxy: p, target: &m}
}

// upstream is a transport to other agents of this region. A request that could not be sent goes to the next server, and so does a
// read whose response was lost.
type upstream struct {
	*Proxy
	target    *gossip.Member // the only destination, if not nil
	federated bool           // to any server that connects to other regions, also from a server
	visited   []string       // if not nil: to any server without one of these names, also from a server
}

// needsLeader reports whether only the leader can respond.
func (u *upstream) needsLeader() bool {
	return u.target == nil && !u.federated && u.visited == nil && u.conf.Server != nil
}

// candidates returns the servers that a request for any server may still go to. tried holds RPC addresses.
func (u *upstream) candidates(tried []string) []gossip.Member {
	return slices.DeleteFunc(u.conf.Gossip.Servers(), func(m gossip.Member) bool {
		return m.HTTP == "" || u.federated && !inFederation(m) || slices.Contains(u.visited, m.Name) || slices.Contains(tried, m.Address)
	})
}

// RoundTrip implements http.RoundTripper. It uses only the path and the query of the request's URL.
func (u *upstream) RoundTrip(r *http.Request) (*http.Response, error) {
	timeout := time.After(leaderTimeout)
	var tried []string
	for {
		m, err := u.next(r.Context(), timeout, tried)
		if err != nil {
			return nil, err
		}
		resp, sent, err := u.send(r, m)
		if err == nil {
			return resp, nil
		}
		tried = append(tried, m.Address)
		idempotent := r.Method == http.MethodGet && !hasBody(r)
		if sent && !idempotent || u.target != nil || r.Context().Err() != nil || !u.needsLeader() && len(u.candidates(tried)) == 0 {
			return nil, forwardError(m, sent, err)
		}
	}
}

func forwardError(m gossip.Member, sent bool, err error) error {
	hint := sheaf.HintTryAgain
	if sent {
		hint = "it may have been done: asking again is safe"
	}
	return sheaf.Unavailable.Errorf("forward the request to %s at %s", m.Name, m.HTTP).WithCause(err).WithHint(hint)
}

func hasBody(r *http.Request) bool { return r.Body != nil && r.Body != http.NoBody }

// next chooses the destination, skipping those already tried; on a server, that means waiting for another leader. A client that
// knows no server waits for one, because gossip briefly loses servers that are too busy to respond to it.
func (u *upstream) next(ctx context.Context, timeout <-chan time.Time, tried []string) (gossip.Member, error) {
	if u.target != nil {
		return *u.target, nil
	}
	if u.needsLeader() {
		failed := ""
		if len(tried) > 0 {
			failed = tried[len(tried)-1]
		}
		m, _, err := u.awaitLeader(ctx, timeout, failed)
		return m, err
	}
	for {
		membersChanged := u.conf.Gossip.Changed()
		if servers := u.candidates(tried); len(servers) > 0 {
			preferred := u.preferred.Load()
			i := slices.IndexFunc(servers, func(m gossip.Member) bool { return preferred != nil && m.Address == *preferred })
			return servers[max(i, 0)], nil
		}
		errNoServer := sheaf.Unavailable.New("no server is known").WithHint("check that a server runs, and `join` in the configuration")
		if len(tried) > 0 {
			return gossip.Member{}, errNoServer
		}
		select {
		case <-membersChanged:
		case <-timeout:
			return gossip.Member{}, errNoServer
		case <-ctx.Done():
			return gossip.Member{}, ctx.Err()
		}
	}
}

// awaitLeader waits until the leader and its address are known, or until timeout fires. It ignores a leader at the address failed,
// which has just not responded.
func (p *Proxy) awaitLeader(ctx context.Context, timeout <-chan time.Time, failed string) (m gossip.Member, self bool, err error) {
	for {
		leaderChanged, membersChanged := p.conf.Server.LeaderChanged(), p.conf.Gossip.Changed()
		leads := p.conf.Server.IsLeader()
		address, self := p.conf.Server.Leader()
		if leads || !self && address != "" && address != failed {
			for _, m := range p.conf.Gossip.Servers() {
				if m.HTTP != "" && m.Address == address {
					return m, leads, nil
				}
			}
			if leads {
				return gossip.Member{}, true, nil
			}
		}
		select {
		case <-leaderChanged:
		case <-membersChanged:
		case <-ctx.Done():
			return m, false, ctx.Err()
		case <-timeout:
			switch {
			case address == "" || self:
				err = sheaf.Unavailable.New("the servers have no leader at present").
					WithHint("wait for an election, or read with ?stale=true (-stale)")
			case address == failed:
				err = sheaf.Unavailable.Errorf("the leader at %s does not answer", address).WithHint(sheaf.HintTryAgain)
			default:
				err = sheaf.Unavailable.Errorf("the leader at %s is not in the gossip pool", address).
					WithHint("check that it runs, and `join` in the configuration")
			}
			return m, false, err
		}
	}
}

// send sends the request to one agent. It aborts if that agent is no longer the right one and has not responded. sent reports
// whether the agent may have received anything.
func (u *upstream) send(r *http.Request, m gossip.Member) (resp *http.Response, sent bool, err error) {
	scheme := "http"
	if m.HTTPS || u.conf.HTTPS { // gossip is only a hint: an agent that serves HTTPS never sends tokens in plain text
		scheme = "https"
		if u.conf.ServerTLS == nil {
			return nil, false, sheaf.Unavailable.Errorf("agent %s requires HTTPS, but this agent has no certificate", m.Name).
				WithHint("add a tls block to this agent's configuration")
		}
	}
	transport := u.transport
	if u.target != nil && u.conf.AgentTLS != nil {
		transport = newTransport(u.conf.AgentTLS(m.Name))
		transport.DisableKeepAlives = true
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	var connected atomic.Bool
	out := r.Clone(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}))
	out.URL.Scheme, out.URL.Host, out.Host = scheme, m.HTTP, ""
	if hasBody(r) {
		out.Body = retryableBody{r.Body}
	}
	responded, watchDone := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(watchDone)
		u.watch(responded, m, cancel)
	}()
	resp, err = transport.RoundTrip(out)
	close(responded)
	<-watchDone
	if err != nil {
		if cause := context.Cause(ctx); errors.Is(cause, errLeaderChanged) {
			err = cause
		}
		cancel(nil)
		return nil, connected.Load(), err
	}
	if u.target == nil && !u.federated && !u.needsLeader() {
		u.prefer(m, resp.StatusCode != http.StatusServiceUnavailable)
	}
	resp.Body = &cancelingBody{resp.Body, cancel}
	return resp, true, nil
}

// prefer makes the next request start with the server m or, if m may be cut off from the others, with the server after it.
func (p *Proxy) prefer(m gossip.Member, healthy bool) {
	if servers := p.conf.Gossip.Servers(); !healthy && len(servers) > 0 {
		i := slices.IndexFunc(servers, func(x gossip.Member) bool { return x.Address == m.Address })
		m = servers[(i+1)%len(servers)]
	}
	p.preferred.Store(&m.Address)
}

// watch cancels the request if m is no longer a valid destination and has not responded within leaderGrace.
func (u *upstream) watch(responded <-chan struct{}, m gossip.Member, cancel context.CancelCauseFunc) {
	for {
		membersChanged := u.conf.Gossip.Changed()
		valid := slices.ContainsFunc(u.conf.Gossip.Members(), func(x gossip.Member) bool { return x.Name == m.Name && x.HTTP == m.HTTP })
		var leaderChanged <-chan struct{}
		if u.needsLeader() {
			leaderChanged = u.conf.Server.LeaderChanged()
			address, _ := u.conf.Server.Leader()
			valid = address == m.Address // raft knows this earlier than gossip
		}
		if !valid {
			select {
			case <-time.After(leaderGrace):
				cancel(errLeaderChanged)
			case <-responded:
			}
			return
		}
		select {
		case <-responded:
			return
		case <-membersChanged:
		case <-leaderChanged:
		}
	}
}

// retryableBody is a request body that stays open when an attempt fails before sending it.
type retryableBody struct{ io.Reader }

// Close does nothing: the server that received the request closes its body.
func (retryableBody) Close() error { return nil }

// cancelingBody is a response body that cancels its request's context when closed.
type cancelingBody struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

func (b *cancelingBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
