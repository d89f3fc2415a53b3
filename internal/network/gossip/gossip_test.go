package gossip_test

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sheaf-run/agent/e2e/rig/port"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/internal/testkit/leaktest"
	"github.com/sheaf-run/agent/sheaf"
)

func TestMain(m *testing.M) {
	// memberlist does not wait for its last TCP probe in Shutdown.
	leaktest.Main(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// waitTimeout limits the wait for changes that take milliseconds on loopback.
const waitTimeout = time.Minute

type testPool struct {
	*gossip.Pool
	stop func()
}

func start(t *testing.T, c gossip.Config) testPool {
	t.Helper()
	c.Logger = slog.New(slog.DiscardHandler)
	return startLogged(t, c)
}

func startLogged(t *testing.T, c gossip.Config) testPool {
	t.Helper()
	if c.Bind == "" {
		c.Bind = "127.0.0.1:0"
	}
	p, err := gossip.New(c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	select {
	case <-p.Ready():
	case err := <-done:
		t.Fatalf("the pool of %s stopped early: %v", c.Self.Name, err)
	}
	stopped := false
	stop := func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	}
	t.Cleanup(stop)
	return testPool{p, stop}
}

// await waits until ok returns true for the pool's members.
func await(t *testing.T, p testPool, desc string, ok func([]gossip.Member) bool) []gossip.Member {
	t.Helper()
	deadline := time.After(waitTimeout)
	for {
		changed := p.Changed()
		members := p.Members()
		if ok(members) {
			return members
		}
		select {
		case <-changed:
		case <-deadline:
			inconclusive.Fatalf(t, "timed out waiting for %s; got members %+v", desc, members)
		}
	}
}

func TestClientFindsItsServer(t *testing.T) {
	server := start(t, gossip.Config{Self: gossip.Member{Name: "s", Region: "eu", Server: "s", Address: "127.0.0.1:7611", Expect: 1}})
	client := start(t, gossip.Config{Self: gossip.Member{Name: "c", Region: "eu", Node: "c"}, Join: []string{server.Address()}})

	// On a loaded machine the server may be declared dead in between, and is found again.
	var got gossip.Member
	sees := func() bool {
		servers := client.Servers()
		if len(servers) == 1 {
			got = servers[0]
		}
		return len(servers) == 1
	}
	await(t, client, "client sees the server", func([]gossip.Member) bool { return sees() })
	if got.Server != "s" || got.Address != "127.0.0.1:7611" || got.Expect != 1 || got.Gossip != server.Address() {
		t.Errorf("got server %+v, want its announced metadata", got)
	}

	// A change reaches the other agent.
	server.Update(func(m *gossip.Member) { m.Cluster = "c0ffee" })
	await(t, client, "client sees the cluster's ID", func([]gossip.Member) bool { return sees() && got.Cluster == "c0ffee" })

	// The other agent learns of the departure.
	await(t, server, "server sees the client", func(m []gossip.Member) bool { return len(m) == 2 })
	client.stop()
	await(t, server, "server hears the farewell", func(m []gossip.Member) bool { return len(m) == 1 })
}

// A process with both roles has one membership and finds itself.
func TestBothRolesShareAMember(t *testing.T) {
	both := start(t, gossip.Config{Self: gossip.Member{Name: "a", Region: "eu", Server: "s", Node: "n", Address: "127.0.0.1:1"}})
	if got := both.Servers(); len(got) != 1 || got[0].Node != sheaf.NodeID("n") {
		t.Errorf("lone agent: got servers %+v, want itself", got)
	}
}

func TestPoolsAreIsolated(t *testing.T) {
	key := []byte("0123456789abcdef")
	server := start(t, gossip.Config{Self: gossip.Member{Name: "s", Region: "eu", Server: "s"}, Key: key})
	other := start(t, gossip.Config{Self: gossip.Member{Name: "x", Region: "us"}, Key: key, Join: []string{server.Address()}})
	wrongKey := start(t,
		gossip.Config{Self: gossip.Member{Name: "y", Region: "eu"}, Key: []byte("fedcba9876543210"), Join: []string{server.Address()}})
	same := start(t, gossip.Config{Self: gossip.Member{Name: "z", Region: "eu"}, Key: key, Join: []string{server.Address()}})
	await(t, same, "the right key joins", func(m []gossip.Member) bool { return len(m) == 2 })
	if n := len(other.Members()) + len(wrongKey.Members()); n != 2 {
		t.Errorf("got members %v and %v, want no joins from another region or with another key", other.Members(), wrongKey.Members())
	}
}

func TestNewRejectsInvalidConfig(t *testing.T) {
	for _, c := range []gossip.Config{
		{Self: gossip.Member{Name: "a"}, Bind: "nowhere"},
		{Self: gossip.Member{Name: "a"}, Bind: "127.0.0.1:99999"},
		{Self: gossip.Member{Name: "a"}, Bind: "127.0.0.1:0", Key: []byte("short")},
		{Self: gossip.Member{Name: "a", Version: string(make([]byte, 600))}, Bind: "127.0.0.1:0"},
	} {
		if _, err := gossip.New(c); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("New(%+v): got %v, want an invalid configuration", c, err)
		}
	}
}

// TestJoiningItself: an agent whose own address comes first among those to join continues until it finds another
// agent.
func TestJoiningItself(t *testing.T) {
	later := freeAddress(t)
	first := start(t, gossip.Config{Self: gossip.Member{Name: "a", Region: "eu"}, Bind: freeAddress(t), Join: []string{later}})
	self := freeAddress(t)
	both := start(t, gossip.Config{Self: gossip.Member{Name: "b", Region: "eu"}, Bind: self, Join: []string{self, later}})
	second := start(t, gossip.Config{Self: gossip.Member{Name: "c", Region: "eu"}, Bind: later})
	for _, p := range []testPool{first, both, second} {
		await(t, p, "all three see each other", func(m []gossip.Member) bool { return len(m) == 3 })
	}
}

// TestMembersAreJoinedAgain: if a member returns without addresses to join, members that know its address find it.
func TestMembersAreJoinedAgain(t *testing.T) {
	address := freeAddress(t)
	gone := start(t, gossip.Config{Self: gossip.Member{Name: "a", Region: "eu"}, Bind: address})
	stays := start(t, gossip.Config{Self: gossip.Member{Name: "b", Region: "eu"}, Join: []string{address}})
	await(t, stays, "both are there", func(m []gossip.Member) bool { return len(m) == 2 })
	gone.stop()
	await(t, stays, "one is gone", func(m []gossip.Member) bool { return len(m) == 1 })
	restarted := start(t, gossip.Config{Self: gossip.Member{Name: "a", Region: "eu"}, Bind: address})
	await(t, restarted, "it is found again", func(m []gossip.Member) bool { return len(m) == 2 })
}

func freeAddress(t *testing.T) string {
	t.Helper()
	addr, err := port.Free()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", addr)
}
