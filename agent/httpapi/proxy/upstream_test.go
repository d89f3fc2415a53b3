package proxy

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/sheaf"
)

// startGossip joins gossip until the test ends.
func startGossip(t *testing.T, self gossip.Member, join ...string) *gossip.Pool {
	t.Helper()
	p, err := gossip.New(gossip.Config{Self: self, Bind: "127.0.0.1:0", Join: join, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	<-p.Ready()
	return p
}

// TestClientWaitsForAServer: a client that knows no server holds a request until one appears, and rejects it if none
// does in time.
func TestClientWaitsForAServer(t *testing.T) {
	client := startGossip(t, gossip.Member{Name: "client"})
	u := &upstream{Proxy: New(Config{Gossip: client})}
	expired := make(chan time.Time)
	close(expired)
	if m, err := u.next(t.Context(), expired, nil); sheaf.ClassOf(err) != sheaf.Unavailable {
		t.Errorf("without a server: got %+v, %v, want an unavailable error", m, err)
	}
	type answer struct {
		m   gossip.Member
		err error
	}
	results := make(chan answer, 1)
	go func() {
		m, err := u.next(t.Context(), nil, nil)
		results <- answer{m, err}
	}()
	startGossip(t, gossip.Member{Name: "server", Server: "s", Address: "127.0.0.1:1", HTTP: "127.0.0.1:2"}, client.Address())
	if got := <-results; got.err != nil || got.m.Name != "server" {
		t.Errorf("got %+v, %v, want the server", got.m, got.err)
	}
}
