package consensus

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"

	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/sheaf-run/agent/internal/level"
)

// TestPlanChanges: how the leader handles a member of the gossip pool.
func TestPlanChanges(t *testing.T) {
	peers := []Peer{{"a", "h1:1", true}, {"b", "h2:1", true}, {"c", "h3:1", false}}
	for _, c := range []struct {
		name  string
		m     Member
		alive []string
		want  string
	}{
		{"existing server", Member{ID: "b", Address: "h2:1"}, []string{"a", "b", "c"}, ""},
		{"new server", Member{ID: "d", Address: "h4:1"}, []string{"a", "b", "c", "d"}, "adding a server as a nonvoter d"},
		{"a voter that moved", Member{ID: "b", Address: "h9:1"}, []string{"a", "b", "c"}, "updating the address of a voter b"},
		{"a nonvoter that moved", Member{ID: "c", Address: "h9:1"}, []string{"a", "b", "c"}, "updating the address of a nonvoter c"},
		{"at a dead server's address", Member{ID: "d", Address: "h2:1"}, []string{"a", "c", "d"},
			"removing a server that was replaced b, adding a server as a nonvoter d"},
		{"at a live server's address", Member{ID: "d", Address: "h2:1"}, []string{"a", "b", "c", "d"}, ""},
		{"at the leader's address", Member{ID: "d", Address: "h1:1"}, []string{"b", "c", "d"}, ""},
		{
			"two that exchanged addresses", Member{ID: "b", Address: "h3:1"}, []string{"b@h3:1", "c@h2:1"},
			"releasing the old address of a server that moved c, updating the address of a voter b",
		},
	} {
		alive := map[string][]string{"a": {"h1:1"}}
		for _, server := range c.alive {
			id, address, _ := strings.Cut(server, "@")
			alive[id] = []string{cmp.Or(address, peerAddress(peers, id), c.m.Address)}
		}
		got := ""
		for i, x := range planChanges(peers, c.m, alive) {
			if i > 0 {
				got += ", "
			}
			got += fmt.Sprint(x.description, " ", x.id)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// TestTwoClustersInOnePool: new servers are left to the larger cluster, and a nonvoter gets a vote only from the
// cluster to which it says it belongs.
func TestTwoClustersInOnePool(t *testing.T) {
	pool := func(clusters ...string) (list []Member) {
		for _, c := range clusters {
			list = append(list, Member{Cluster: c})
		}
		return list
	}
	for _, c := range []struct {
		members []Member
		want    bool
	}{
		{pool("ours"), false},
		{pool("ours", "", "", ""), false},
		{pool("ours", "theirs"), false},
		{pool("ours", "theirs", "theirs"), true},
		{pool("ours", "ours", "theirs", "theirs", "other"), false},
		{pool("ours", "ours", "theirs", "other", "other", "other"), true},
	} {
		if got := outnumbered(c.members, "ours"); got != c.want {
			t.Errorf("outnumbered(%v): got %v, want %v", c.members, got, c.want)
		}
	}
	for _, c := range []struct {
		cluster, local string
		voter          bool
		want           autopilot.NodeStatus
	}{
		{"ours", "ours", false, autopilot.NodeAlive},
		{"", "ours", false, autopilot.NodeUnknown},
		{"theirs", "ours", false, autopilot.NodeFailed},
		{"", "", false, autopilot.NodeAlive}, // the initial servers, before the log has the ID of their cluster
		{"", "ours", true, autopilot.NodeAlive},
	} {
		if got := liveStatus(c.cluster, c.local, c.voter); got != c.want {
			t.Errorf("liveStatus(%q, %q, %v): got %s, want %s", c.cluster, c.local, c.voter, got, c.want)
		}
	}
}

// TestFirstHandshakeSetsCluster: a server without a cluster accepts entries from one cluster only.
func TestFirstHandshakeSetsCluster(t *testing.T) {
	first, second := strings.Repeat("a", clusterIDSize), strings.Repeat("b", clusterIDSize)
	n := &Node{changed: make(chan struct{})}
	n.cluster.Store(new(string))
	n.config.DataDir = t.TempDir()
	n.config.Identity = Identity{Format: dirFormat(level.Newest), Server: "s", Region: "r"}
	s := &streamLayer{cluster: func() string { return *n.cluster.Load() }, join: n.SetCluster, log: slog.New(slog.DiscardHandler)}
	handshake := func(cluster string) error {
		ownCluster, remote := net.Pipe()
		defer ownCluster.Close()
		defer remote.Close()
		go func() {
			handshake := make([]byte, handshakeSize)
			handshake[0] = handshakeFormat
			copy(handshake[1:], cluster)
			_, _ = remote.Write(handshake)
		}()
		return (&raftConn{Conn: ownCluster, layer: s}).readHandshake()
	}
	for i, c := range []struct {
		cluster  string
		accepted bool
		bound    string
	}{{"", true, ""}, {first, true, first}, {second, false, first}, {"", true, first}, {first, true, first}} {
		if err := handshake(c.cluster); (err == nil) != c.accepted || *n.cluster.Load() != c.bound {
			t.Errorf("handshake %d: got %v and cluster %q, want %+v", i, err, *n.cluster.Load(), c)
		}
	}
	if identity, err := ReadIdentity(nil, n.config.DataDir, "s", "r"); err != nil || identity.Cluster != first {
		t.Errorf("after a restart: got %+v (%v), want cluster %s", identity, err, first)
	}
}
