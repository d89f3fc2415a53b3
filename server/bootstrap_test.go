package server

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/network/gossip"
)

func TestDecideBootstrap(t *testing.T) {
	member := func(id string, expect int) gossip.Member { return gossip.Member{Server: id, Expect: expect} }
	joined := gossip.Member{Server: "d", Expect: 3, Cluster: "x"}
	client, fresh := gossip.Member{Name: "c", Node: "c", Cluster: "x"}, gossip.Member{Name: "c", Node: "c"}
	three := []gossip.Member{member("a", 3), member("b", 3), member("c", 3)}
	for _, c := range []struct {
		name    string
		servers []gossip.Member
		self    string
		expect  int
		want    bootstrapState
	}{
		{"the first of exactly three", []gossip.Member{member("a", 3), member("b", 3), member("c", 3)}, "a", 3, bootstrapHere},
		{"whatever their order", []gossip.Member{member("c", 3), member("b", 3), member("a", 3)}, "a", 3, bootstrapHere},
		{"not the others", []gossip.Member{member("a", 3), member("b", 3), member("c", 3)}, "b", 3, bootstrapElsewhere},
		{"not two of three", []gossip.Member{member("a", 3), member("b", 3)}, "a", 3, tooFewServers},
		{"not four of three", []gossip.Member{member("a", 3), member("b", 3), member("c", 3), member("d", 3)}, "a", 3, tooManyServers},
		{"a server without the setting counts as one too many",
			[]gossip.Member{member("a", 3), member("b", 3), member("c", 3), member("d", 0)},
			"a", 3,
			tooManyServers},
		{"not with differing numbers", []gossip.Member{member("a", 3), member("b", 3), member("c", 5)}, "a", 3, expectMismatch},
		{"never where there is a cluster", []gossip.Member{member("a", 3), member("b", 3), joined}, "a", 3, clusterExists},
		{"never where there is a cluster, alone with it", []gossip.Member{member("a", 1), joined}, "a", 1, clusterExists},
		{"never without the setting", []gossip.Member{member("a", 0)}, "a", 0, expectUnset},
		{"clients are not counted", append(three[:3:3], fresh), "a", 3, bootstrapHere},
		// Two of three servers lost their disks, a new one was added, and the third, with all the state, was still
		// booting: the empty ones must not bootstrap a second cluster, which would reject the clients.
		{"never alongside a client of a cluster", append(three[:3:3], client), "a", 3, orphanedClient},
		{"nor alone with it", []gossip.Member{member("a", 1), client}, "a", 1, orphanedClient},
		{"a server of the cluster takes it in", append(three[:3:3], client, joined), "a", 3, clusterExists},
		{"not before gossip knows this server itself", nil, "a", 3, tooFewServers},
	} {
		if got := decideBootstrap(c.servers, c.self, c.expect, nil); got.state != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
	if got := decideBootstrap(three, "a", 3, []string{"h4:7612"}); got.state != joinUnreachable ||
		!strings.Contains(got.String(), "no answer from h4:7612") {
		t.Errorf("unreachable join address: got %q, want a wait that names it", got)
	}
}
