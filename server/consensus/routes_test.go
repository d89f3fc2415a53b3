package consensus

import (
	"maps"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestFindRoutes(t *testing.T) {
	peers := []Peer{{"a", "h1:1", true}, {"b", "h2:1", true}}
	moved := Member{ID: "b", Address: "h9:1", Cluster: "ours"}
	for name, c := range map[string]struct {
		members []Member
		want    map[string]route
	}{
		"moved":                  {[]Member{moved}, map[string]route{"b": {"h2:1", "h9:1"}}},
		"the original is alive":  {[]Member{moved, {ID: "b", Address: "h2:1", Cluster: "ours"}}, nil},
		"two at new addresses":   {[]Member{moved, {ID: "b", Address: "h8:1", Cluster: "ours"}}, nil},
		"of another cluster":     {[]Member{{ID: "b", Address: "h9:1", Cluster: "theirs"}}, nil},
		"not in a configuration": {[]Member{{ID: "c", Address: "h9:1", Cluster: "ours"}}, nil},
	} {
		if got := findRoutes(peers, c.members, "ours"); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// TestNoServerCountsTwice: a server that has taken the address of another one must not respond in its name.
func TestNoServerCountsTwice(t *testing.T) {
	peers := []Peer{{"a", "h1:1", true}, {"b", "h2:1", true}, {"c", "h3:1", true}}
	r := &router{self: Peer{ID: "a", Address: "h3:1"}, peers: func() []Peer { return peers }}
	for _, c := range []struct {
		id, address, responder string
		ok                     bool
	}{
		{"b", "h2:1", "b", true},
		{"b", "h2:1", "c", false},
		{"b", "h2:1", "new", true}, // a replacement: see voteFilter
		{"c", "h3:1", "c", false},  // this server's own address
		{"c", aliasAddress("h3:1"), "c", false},
	} {
		response := &raft.RPCHeader{ID: []byte(c.responder)}
		err := r.call(raft.ServerID(c.id), raft.ServerAddress(c.address), response, func(raft.ServerAddress) error { return nil })
		if (err == nil) != c.ok {
			t.Errorf("%s responds for %s at %s: got %v, want success: %t", c.responder, c.id, c.address, err, c.ok)
		}
	}
}

// TestNoRouteToCopy: an older copy must neither acknowledge entries nor vote while its original is offline.
func TestNoRouteToCopy(t *testing.T) {
	var ages map[Peer]time.Duration
	for _, step := range []struct {
		name    string
		health  []Health
		elapsed time.Duration // under a leader
		want    bool
	}{
		{"no leader", nil, 0, true},
		{"a new leader", []Health{{ID: "b"}}, time.Second, true},
		{"a leader that knows the original", []Health{{ID: "b", Stats: Stats{LastIndex: 7}}}, time.Second, false},
		{"that leader has lost its quorum", nil, 0, true},
		{"a leader has not recorded the address", nil, maxUnrecordedAge, false},
		{"that leader is gone", nil, 0, false},
	} {
		routes := map[string]route{"b": {"h2:1", "h9:1"}}
		ages = dropCopies(routes, step.health, ages, step.elapsed)
		if _, got := routes["b"]; got != step.want {
			t.Errorf("%s: got a route: %t, want %t", step.name, got, step.want)
		}
	}
}
