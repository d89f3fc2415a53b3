package server

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/gossip"
)

func TestWhoFoundsTheCluster(t *testing.T) {
	at := func(id string, expect int) gossip.Member { return gossip.Member{Server: id, Expect: expect} }
	in := gossip.Member{Server: "d", Expect: 3, Cluster: "x"}
	client, fresh := gossip.Member{Name: "c", Node: "c", Cluster: "x"}, gossip.Member{Name: "c", Node: "c"}
	three := []gossip.Member{at("a", 3), at("b", 3), at("c", 3)}
	for _, c := range []struct {
		name    string
		servers []gossip.Member
		self    string
		expect  int
		want    step
	}{
		{"the first of exactly three", []gossip.Member{at("a", 3), at("b", 3), at("c", 3)}, "a", 3, founds},
		{"whatever their order", []gossip.Member{at("c", 3), at("b", 3), at("a", 3)}, "a", 3, founds},
		{"not the others", []gossip.Member{at("a", 3), at("b", 3), at("c", 3)}, "b", 3, leftToThem},
		{"not two of three", []gossip.Member{at("a", 3), at("b", 3)}, "a", 3, waits},
		{"not four of three", []gossip.Member{at("a", 3), at("b", 3), at("c", 3), at("d", 3)}, "a", 3, tooMany},
		{"a server without the setting counts as one too many", []gossip.Member{at("a", 3), at("b", 3), at("c", 3), at("d", 0)}, "a", 3,
			tooMany},
		{"not with differing numbers", []gossip.Member{at("a", 3), at("b", 3), at("c", 5)}, "a", 3, disagrees},
		{"never where there is a cluster", []gossip.Member{at("a", 3), at("b", 3), in}, "a", 3, joins},
		{"never where there is a cluster, alone with it", []gossip.Member{at("a", 1), in}, "a", 1, joins},
		{"never without the setting", []gossip.Member{at("a", 0)}, "a", 0, isTold},
		{"clients are not counted", append(three[:3:3], fresh), "a", 3, founds},
		// Two of three servers lost their disks, a new one was added, and the third, with all the state, was still
		// booting: the empty ones must not found a second cluster, which would refuse the clients.
		{"never beside a client of a cluster", append(three[:3:3], client), "a", 3, outlived},
		{"nor alone with it", []gossip.Member{at("a", 1), client}, "a", 1, outlived},
		{"a server of the cluster takes it in", append(three[:3:3], client, in), "a", 3, joins},
		{"not before gossip knows this server itself", nil, "a", 3, waits},
	} {
		if got := mayFound(c.servers, c.self, c.expect, nil); got.step != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
	if got := mayFound(three, "a", 3, []string{"h4:7612"}); got.step != silence ||
		!strings.Contains(got.String(), "no answer from h4:7612") {
		t.Errorf("one that may have a cluster's state does not answer: %q", got)
	}
}
