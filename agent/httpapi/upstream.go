package httpapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/gossip"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// leaderWait bounds how long a request waits for a leader: an election takes about a second, and without a quorum a
	// write must fail within five.
	leaderWait = 2500 * time.Millisecond
	// leaderGrace is how long an agent that has lost the leadership or left gossip may take to begin its response. It
	// may have carried out the request and be about to answer.
	leaderGrace = time.Second
)

var errMoved = errors.New("the leader changed or does not answer")

// upstream forwards requests: from a server to the leader, from a client to any server, or to the agent in to. If
// nobody answered, the request was not sent and goes to the next server; so does a read that was lost on the way.
type upstream struct {
	api       *API
	to        *gossip.Member
	federated bool // to any server that connects to other regions, also from a server
}

// toLeader reports whether only the leader can answer.
func (u *upstream) toLeader() bool { return u.to == nil && !u.federated && u.api.Server != nil }

// RoundTrip implements http.RoundTripper. It uses only the path and the query of the request's URL.
func (u *upstream) RoundTrip(r *http.Request) (*http.Response, error) {
	timer := time.NewTimer(leaderWait)
	defer timer.Stop()
	var tried []string
	for {
		m, err := u.next(r.Context(), timer.C, tried)
		if err != nil {
			return nil, err
		}
		resp, sent, err := u.try(r, m)
		if err == nil {
			return resp, nil
		}
		if harmless := r.Method == http.MethodGet && !hasBody(r); sent && !harmless || u.to != nil || r.Context().Err() != nil {
			return nil, lost(m, sent, err)
		}
		if tried = append(tried, m.Address); !u.toLeader() && len(tried) >= len(u.api.Gossip.Servers()) {
			return nil, lost(m, sent, err)
		}
	}
}

// transport returns the shared transport to servers or, for one specific agent, a new one for this request.
func (u *upstream) transport() *http.Transport {
	if u.to == nil || u.api.AgentTLS == nil {
		return u.api.toLeader
	}
	t := newToLeader(u.api.AgentTLS(u.to.Name))
	t.DisableKeepAlives = true
	return t
}

func lost(m gossip.Member, sent bool, err error) error {
	said := sheaf.Unavailable.Errorf("forward the request to %s at %s", m.Name, m.HTTP).WithCause(err).WithHint("try again")
	if sent {
		said.Hint = "it may have been done: asking again is safe"
	}
	return said
}

func hasBody(r *http.Request) bool { return r.Body != nil && r.Body != http.NoBody }

// next chooses the agent to ask, skipping those already tried; on a server, that means waiting for another leader. A
// client that knows no server waits for one, because gossip briefly loses servers that are too busy to answer it.
func (u *upstream) next(ctx context.Context, late <-chan time.Time, tried []string) (gossip.Member, error) {
	a := u.api
	if u.to != nil {
		return *u.to, nil
	}
	if u.toLeader() {
		last := ""
		if len(tried) > 0 {
			last = tried[len(tried)-1]
		}
		m, _, err := a.awaitLeader(ctx, late, last)
		return m, err
	}
	var servers []gossip.Member
	for len(servers) == 0 {
		known := a.Gossip.Changed()
		servers = slices.DeleteFunc(a.Gossip.Servers(), func(m gossip.Member) bool {
			return m.HTTP == "" || u.federated && !inFederation(m) || slices.Contains(tried, m.Address)
		})
		if len(servers) > 0 {
			break
		}
		none := sheaf.Unavailable.New("no server is known").WithHint("check `join` in the configuration")
		if len(tried) > 0 {
			return gossip.Member{}, none
		}
		select {
		case <-known:
		case <-late:
			return gossip.Member{}, none
		case <-ctx.Done():
			return gossip.Member{}, ctx.Err()
		}
	}
	if good := a.good.Load(); good != nil {
		if i := slices.IndexFunc(servers, func(m gossip.Member) bool { return m.Address == *good }); i >= 0 {
			return servers[i], nil
		}
	}
	return servers[0], nil
}

// awaitLeader waits until the leader and its address are known, or until late fires. It ignores a leader at the address
// not, which has just failed to answer.
func (a *API) awaitLeader(ctx context.Context, late <-chan time.Time, not string) (m gossip.Member, self bool, err error) {
	for {
		changed, known := a.Server.LeaderChanged(), a.Gossip.Changed()
		leads := a.Server.Leads()
		address, self := a.Server.Leader()
		if leads || !self && address != "" && address != not {
			for _, m := range a.Gossip.Servers() {
				if m.HTTP != "" && m.Address == address {
					return m, leads, nil
				}
			}
			if leads {
				return gossip.Member{}, true, nil
			}
		}
		select {
		case <-changed:
		case <-known:
		case <-ctx.Done():
			return m, false, ctx.Err()
		case <-late:
			switch {
			case address == "" || self:
				err = sheaf.Unavailable.New("the servers have no leader at present").
					WithHint("wait for an election, or ask with ?stale=true (-stale)")
			case address == not:
				err = sheaf.Unavailable.Errorf("the leader at %s does not answer", address).WithHint("try again")
			default:
				err = sheaf.Unavailable.Errorf("the leader at %s is not in the gossip pool", address).
					WithHint("check `join` in the configuration")
			}
			return m, false, err
		}
	}
}

// try sends the request to one agent. It gives up if that agent is no longer the right one and has not answered. sent
// reports whether the agent may have received anything.
func (u *upstream) try(r *http.Request, m gossip.Member) (resp *http.Response, sent bool, err error) {
	target, err := u.api.urlOf(m)
	if err != nil {
		return nil, false, err
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	var connected atomic.Bool
	out := r.Clone(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}))
	out.URL.Scheme, out.URL.Host, out.Host = target.Scheme, target.Host, ""
	if hasBody(r) {
		out.Body = kept{r.Body}
	}
	answered, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		u.watch(answered, m, func() { cancel(errMoved) })
	}()
	resp, err = u.transport().RoundTrip(out)
	close(answered)
	<-ended
	if err != nil {
		if cause := context.Cause(ctx); errors.Is(cause, errMoved) {
			err = cause
		}
		cancel(nil)
		return nil, connected.Load(), err
	}
	if u.to == nil && !u.federated && u.api.Server == nil {
		u.api.prefer(m, resp.StatusCode != http.StatusServiceUnavailable)
	}
	resp.Body = &released{resp.Body, cancel}
	return resp, true, nil
}

// prefer makes the next request start with the server m or, if m may be cut off from the others, with the server after
// it.
func (a *API) prefer(m gossip.Member, well bool) {
	if servers := a.Gossip.Servers(); !well && len(servers) > 0 {
		i := slices.IndexFunc(servers, func(x gossip.Member) bool { return x.Address == m.Address })
		m = servers[(i+1)%len(servers)]
	}
	a.good.Store(&m.Address)
}

// watch calls giveUp if m is no longer the agent to ask and has not answered within leaderGrace.
func (u *upstream) watch(answered <-chan struct{}, m gossip.Member, giveUp func()) {
	for {
		known := u.api.Gossip.Changed()
		stands := slices.ContainsFunc(u.api.Gossip.Members(), func(x gossip.Member) bool { return x.Name == m.Name && x.HTTP == m.HTTP })
		var changed <-chan struct{}
		if u.toLeader() {
			changed = u.api.Server.LeaderChanged()
			address, _ := u.api.Server.Leader()
			stands = address == m.Address // known earlier than from gossip
		}
		if !stands {
			timer := time.NewTimer(leaderGrace)
			defer timer.Stop()
			select {
			case <-timer.C:
				giveUp()
			case <-answered:
			}
			return
		}
		select {
		case <-answered:
			return
		case <-known:
		case <-changed:
		}
	}
}

// kept is a request body that stays open when a try fails before sending it.
type kept struct{ io.Reader }

// Close does nothing: the server that received the request closes its body.
func (kept) Close() error { return nil }

// released is a response body that cancels its request's context when closed.
type released struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

func (b *released) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
