package gossip

import (
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// startWithoutNews starts a pool that learns of members only by joining.
func startWithoutNews(t *testing.T, self Member, join ...string) *Pool {
	p, err := New(Config{Self: self, Bind: "127.0.0.1:0", Join: join, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	p.conf.GossipInterval, p.conf.ProbeInterval, p.conf.PushPullInterval = 0, 0, 0
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := p.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	select {
	case <-p.Tried():
	case <-time.After(time.Minute):
		inconclusive.Fatalf(t, "%s did not start", self.Name)
	}
	return p
}

func TestNodeAfterMissedJoin(t *testing.T) {
	t.Parallel()
	server := startWithoutNews(t, Member{Name: "server", Server: "server"})
	early := startWithoutNews(t, Member{Name: "early", Node: "early"}, server.Address())
	startWithoutNews(t, Member{Name: "late", Node: "late"}, server.Address())
	changed := early.Changed()
	if _, ok := early.Node("late"); ok {
		t.Fatal("got the late node, want its join missed")
	}
	select {
	case <-changed:
	case <-time.After(20 * time.Second):
	}
	if _, ok := early.Node("late"); !ok {
		t.Fatalf("got %d members, want the late node too", len(early.Members()))
	}

	later := time.Now().Add(refreshInterval)
	if got := early.refreshAddress(early.Address(), later); got != "" {
		t.Errorf("after a successful lookup: got a refresh from %s, want none", got)
	}
	early.Node("dead")
	if got := early.refreshAddress(early.Address(), time.Now()); got != "" {
		t.Errorf("within the interval: got a refresh from %s, want none", got)
	}
	if got := early.refreshAddress(early.Address(), later); got != server.Address() {
		t.Errorf("after the interval: got a refresh from %q, want %s", got, server.Address())
	}
}
