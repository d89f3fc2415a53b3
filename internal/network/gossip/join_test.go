package gossip

import (
	"log/slog"
	"slices"
	"testing"
	"time"
)

// TestRejoinAddresses: the agent searches for missing members, with one address for each.
func TestRejoinAddresses(t *testing.T) {
	p, err := New(Config{Self: Member{Name: "self"}, Bind: "127.0.0.1:1",
		Join: []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3", "no port"}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	check := func(desc string, want ...string) {
		t.Helper()
		if got := p.rejoinAddresses(t.Context(), "127.0.0.1:1"); !slices.Equal(got, want) {
			t.Errorf("%s: %v are absent, want %v", desc, got, want)
		}
	}
	p.setMember("two", Member{Gossip: "127.0.0.1:2"}, true)
	p.setMember("four", Member{Gossip: "127.0.0.1:4"}, true)
	check("one of those to join is not there", "127.0.0.1:3")
	p.setMember("four", Member{}, false)
	p.trackLost("four", "127.0.0.1:4", false)
	check("another was lost", "127.0.0.1:3", "127.0.0.1:4")
	p.setMember("five", Member{Gossip: "127.0.0.1:4"}, true)
	check("another has its address now", "127.0.0.1:3")
	p.setMember("five", Member{}, false)
	p.trackLost("four", "", true)
	check("it is back", "127.0.0.1:3")
	p.lost["old"] = lostMember{address: "127.0.0.1:5", since: time.Now().Add(-2 * rejoinTTL)}
	check("one was lost long ago", "127.0.0.1:3")
	if len(p.lost) != 0 {
		t.Errorf("got lost members %v, want none", p.lost)
	}
}

// TestClientsSearchOnlyForServers: in an overload, each of 250 clients exchanged all members with a lost one every five seconds.
func TestClientsSearchOnlyForServers(t *testing.T) {
	for server, want := range map[string][]string{"": nil, "id": {"127.0.0.1:3"}} {
		p, err := New(Config{Self: Member{Name: "self", Server: server}, Bind: "127.0.0.1:1", Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		p.setMember("server", Member{Gossip: "127.0.0.1:2", Server: "s"}, true)
		p.trackLost("client", "127.0.0.1:3", false)
		if got := p.rejoinAddresses(t.Context(), "127.0.0.1:1"); !slices.Equal(got, want) {
			t.Errorf("server ID %q, a lost client: got %v, want %v", server, got, want)
		}
		p.trackLost("client", "", true)
		p.setMember("other", Member{Gossip: "127.0.0.1:4", Server: "o"}, true)
		p.trackLost("other", "127.0.0.1:4", false)
		p.setMember("other", Member{}, false)
		if got := p.rejoinAddresses(t.Context(), "127.0.0.1:1"); !slices.Equal(got, []string{"127.0.0.1:4"}) {
			t.Errorf("server ID %q, a lost server: got %v, want its address", server, got)
		}
	}
}
