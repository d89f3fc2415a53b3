package gossip

import (
	"context"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// forwarder passes TCP connections on to the newest of its targets, as a virtual IP or a load balancer does. Joining
// uses nothing else.
type forwarder struct {
	net.Listener
	mu sync.Mutex
	to string
}

func newForwarder(t *testing.T) *forwarder {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &forwarder{Listener: l}
	var all sync.WaitGroup
	all.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { f.forward(c) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		all.Wait()
	})
	return f
}

func (f *forwarder) setTarget(to string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.to = to
}

func (f *forwarder) forward(c net.Conn) {
	defer c.Close()
	f.mu.Lock()
	to := f.to
	f.mu.Unlock()
	d, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer d.Close()
	var both sync.WaitGroup
	for _, route := range [][2]net.Conn{{c, d}, {d, c}} {
		both.Go(func() {
			_, _ = io.Copy(route[0], route[1])
			_ = route[0].(*net.TCPConn).CloseWrite()
		})
	}
	both.Wait()
}

// member creates a pool whose attempts to join the test makes itself.
func member(t *testing.T, name string, join ...string) (*Pool, *memberlist.Memberlist) {
	t.Helper()
	p, err := New(Config{Self: Member{Name: name, Region: "eu"}, Bind: "127.0.0.1:0", Join: join, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	list, err := memberlist.Create(p.conf)
	if err != nil {
		t.Fatal(err)
	}
	p.mu.Lock()
	p.list, p.address = list, list.LocalNode().Address()
	p.mu.Unlock()
	t.Cleanup(func() {
		if err := list.Shutdown(); err != nil {
			t.Error(err)
		}
	})
	return p, list
}

// TestJoiningThroughLoadBalancer: no member has the address to join, and still it is tried again only when the member
// that responded there is gone.
func TestJoiningThroughLoadBalancer(t *testing.T) {
	vip := newForwarder(t)
	address := vip.Addr().String()
	client, list := member(t, "client", address)
	for _, name := range []string{"first", "second"} {
		server, serverList := member(t, name)
		vip.setTarget(server.Address())
		if got := client.rejoinAddresses(t.Context(), client.address); !slices.Contains(got, address) {
			t.Fatalf("before %s responds: got rejoin addresses %v, want the load balancer", name, got)
		}
		if _, err := client.joinOne(list, address); err != nil {
			t.Fatal(err)
		}
		if got := client.rejoinAddresses(t.Context(), client.address); slices.Contains(got, address) {
			t.Errorf("%s responded and is alive: got rejoin addresses %v, want them without the load balancer", name, got)
		}
		if err := serverList.Leave(time.Minute); err != nil {
			t.Fatal(err)
		}
		awaitGone(t, client, name)
	}
}

func awaitGone(t *testing.T, p *Pool, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		changed := p.Changed()
		if !slices.ContainsFunc(p.Members(), func(m Member) bool { return m.Name == name }) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			inconclusive.Fatalf(t, "timed out waiting for %s to leave", name)
		}
	}
}

// TestJoiningItselfThroughLoadBalancer: an agent behind the address to join may reach itself there. It retries to
// find others, less and less often.
func TestJoiningItselfThroughLoadBalancer(t *testing.T) {
	vip := newForwarder(t)
	address := vip.Addr().String()
	p, list := member(t, "server", address)
	vip.setTarget(p.Address())
	if _, err := p.joinOne(list, address); err != nil {
		t.Fatal(err)
	}
	if p.responder != "server" {
		t.Errorf("got responder %q, want server", p.responder)
	}
	if got := p.rejoinAddresses(t.Context(), p.address); !slices.Equal(got, []string{address}) {
		t.Errorf("while alone: got rejoin addresses %v, want the load balancer", got)
	}
	p.setMember("client", Member{Gossip: "127.0.0.1:1"}, true)
	now := time.Now()
	var delays []time.Duration
	for range 9 {
		p.recordResponse(address, "server", now)
		if !p.isCovered(address, now) || p.isCovered(address, now.Add(maxRejoinBackoff)) {
			t.Errorf("after %v: want a retry only after the backoff", delays)
		}
		delays = append(delays, p.responses[address].backoff)
	}
	if delays[0] < rejoinInterval || !slices.IsSorted(delays) || delays[8] != maxRejoinBackoff {
		t.Errorf("got delays %v, want them to grow from rejoinInterval to maxRejoinBackoff", delays)
	}
}
