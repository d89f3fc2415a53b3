package gossip

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// TestKilledMemberReturnsElsewhere: its name stayed bound to the old address for a minute. It joins once, while the old
// address still counts as alive.
func TestKilledMemberReturnsElsewhere(t *testing.T) {
	t.Parallel()
	newPool := func(name string) *Pool {
		p, err := New(Config{Self: Member{Name: name, Region: "eu"}, Bind: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		p.conf.GossipToTheDeadTime, p.conf.PushPullInterval = time.Hour, 0 // neither may help
		return p
	}
	survivor := newPool("a")
	survivor.conf.ProbeInterval = 300 * time.Millisecond
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- survivor.Run(ctx) }()
	defer func() { stop(); <-done }()
	<-survivor.Ready()

	join := func() *memberlist.Memberlist {
		list, err := memberlist.Create(newPool("b").conf)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = list.Shutdown() })
		if _, err := list.Join([]string{survivor.Address()}); err != nil {
			t.Fatal(err)
		}
		return list
	}
	await := func(address string) {
		t.Helper()
		deadline := time.After(time.Minute)
		for {
			changed := survivor.Changed()
			if slices.ContainsFunc(survivor.Members(), func(m Member) bool { return m.Name == "b" && m.Gossip == address }) {
				return
			}
			select {
			case <-changed:
			case <-deadline:
				t.Fatalf("got members %+v, want b at %s", survivor.Members(), address)
			}
		}
	}
	killed := join()
	await(killed.LocalNode().Address())
	if err := killed.Shutdown(); err != nil {
		t.Fatal(err)
	}
	await(join().LocalNode().Address())
}
