package proxy

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/gossip"
)

// role is a server's view of the leadership, which does not change. The leader's RPC address is "leader".
type role string

const (
	client   role = "client"
	loading  role = "loading"
	follower role = "follower"
	leader   role = "leader"
)

func (r role) IsLeader() bool               { return r == leader }
func (r role) Loading() bool                { return r == loading }
func (role) LeaderChanged() <-chan struct{} { return nil }

func (r role) Leader() (address string, self bool) {
	if r == loading {
		return "", false
	}
	return string(leader), r == leader
}

// startAgents starts a proxy for each role, and returns the URL of the first. Their names are a, b, c and so on, which is the order in
// which they are tried. The leader responds with the path of the request and its body.
func startAgents(t *testing.T, roles ...role) string {
	t.Helper()
	var pools []*gossip.Pool
	var urls, join []string
	for i, r := range roles {
		s := httptest.NewUnstartedServer(nil)
		self := gossip.Member{Name: string(rune('a' + i)), HTTP: s.Listener.Addr().String()}
		conf := Config{
			Self:       func() api.Self { return api.Self{Name: self.Name} },
			WriteError: func(w http.ResponseWriter, err error) { http.Error(w, err.Error(), http.StatusServiceUnavailable) },
			OnRequest:  func(context.Context, http.Header) {}, OnResponse: func(context.Context) {},
		}
		if r != client {
			conf.Server, self.Server, self.Address = r, self.Name, self.Name
		}
		if r == leader {
			self.Address = string(leader)
		}
		conf.Gossip = startGossip(t, self, join...)
		s.Config.Handler = New(conf).ToLeader(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			fmt.Fprintf(w, "%s by %s", body, strings.Join(r.Header.Values(HeaderForwardedBy), " "))
		}))
		s.Start()
		t.Cleanup(s.Close)
		pools, urls, join = append(pools, conf.Gossip), append(urls, s.URL), append(join, conf.Gossip.Address())
	}
	for _, p := range pools {
		for changed := p.Changed(); len(p.Members()) < len(roles); changed = p.Changed() {
			<-changed
		}
	}
	return urls[0]
}

// TestLoadingServerForwards: a server that is loading knows no leader. A write reaches the leader through the others.
func TestLoadingServerForwards(t *testing.T) {
	const noLeader = "the servers have no leader at present"
	for _, c := range []struct {
		roles []role
		want  string
	}{
		{[]role{loading, leader}, "write by a"},
		{[]role{loading, follower, leader}, "write by a b"},
		{[]role{client, loading, follower, leader}, "write by a b c"},
		{[]role{loading, loading, follower, leader}, "write by a b c"},
		{[]role{loading}, noLeader},
		{[]role{loading, loading, loading}, noLeader},
	} {
		t.Run(fmt.Sprint(c.roles), func(t *testing.T) {
			t.Parallel()
			resp, err := http.Post(startAgents(t, c.roles...)+"/v1/jobs", "text/plain", strings.NewReader("write"))
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if got, err := io.ReadAll(resp.Body); err != nil || strings.TrimSpace(string(got)) != c.want {
				t.Errorf("got %q, %v, want %q", got, err, c.want)
			}
		})
	}
}

// TestLoadingServerWaitsForGossip: a request may arrive before the server has found the others.
func TestLoadingServerWaitsForGossip(t *testing.T) {
	pool := startGossip(t, gossip.Member{Name: "a", Server: "a", Address: "a", HTTP: "127.0.0.1:1"})
	waiting := make(chan struct{})
	announce := sync.OnceFunc(func() { close(waiting) })
	p := New(Config{Server: loading, Gossip: pool, Self: func() api.Self { announce(); return api.Self{Name: "a"} }})
	relays := make(chan *upstream, 1)
	go func() {
		relays <- p.awaitRelay(httptest.NewRequest(http.MethodPost, "/v1/jobs", nil), time.Now().Add(time.Minute))
	}()
	<-waiting
	startGossip(t, gossip.Member{Name: "b", Server: "b", Address: "b", HTTP: "127.0.0.1:2"}, pool.Address())
	if u := <-relays; u == nil || u.candidates(nil)[0].Name != "b" {
		t.Errorf("got %+v, want a transport to b", u)
	}
}
