package gossip_test

import (
	"slices"
	"testing"

	"github.com/sheaf-run/agent/internal/network/gossip"
)

func names(members []gossip.Member) (list []string) {
	for _, m := range members {
		list = append(list, m.Name+"@"+m.Cluster)
	}
	return list
}

// TestClustersAreIsolated: if an agent joins another cluster by accident, and the agents of both have the same names,
// neither cluster may accept the other's agents as members.
func TestClustersAreIsolated(t *testing.T) {
	member := func(name, cluster string) gossip.Member {
		m := gossip.Member{Name: name, Region: "eu", Cluster: cluster}
		if name != "client" {
			m.Server = name + cluster
		}
		return m
	}
	var servers [2]testPool
	for i, cluster := range []string{"A", "B"} {
		servers[i] = start(t, gossip.Config{Self: member("s", cluster)})
	}
	both := []string{servers[1].Address(), servers[0].Address()}
	client := start(t, gossip.Config{Self: member("client", "A"), Join: both})
	await(t, client, "the client is in its own cluster", func(m []gossip.Member) bool { return len(m) == 2 })
	<-client.Tried()
	if got := names(client.Servers()); !slices.Equal(got, []string{"s@A"}) {
		t.Errorf("client of A: got servers %v, want s@A", got)
	}
	if got := names(servers[1].Members()); !slices.Equal(got, []string{"s@B"}) {
		t.Errorf("B: got members %v, want s@B", got)
	}

	// A new agent has no cluster yet. It sees both clusters, but does not connect them. A rejects its first attempt, which
	// brings only B's members. Without a second one, A would hear of it only when gossip happens to reach the client.
	// The second one brings A's client, if A had listed it: a server replies to a join before it records it.
	await(t, servers[0], "A knows its client", func(m []gossip.Member) bool { return len(m) == 2 })
	fresh := start(t, gossip.Config{Self: member("new", ""), Join: append(both, servers[0].Address())})
	for _, s := range servers {
		await(t, s, "the new agent is seen", func(m []gossip.Member) bool {
			return slices.ContainsFunc(m, func(m gossip.Member) bool { return m.Name == "new" })
		})
	}
	fresh.Update(func(m *gossip.Member) { m.Cluster = "A" })
	await(t, servers[0], "it has joined A", func(m []gossip.Member) bool {
		return slices.Equal(names(m), []string{"client@A", "new@A", "s@A"})
	})
	for _, m := range servers[1].Members() {
		if m.Name == "client" {
			t.Error("B: got A's client as a member, want it rejected")
		}
	}
}

// TestOnlyForeignServersRespond: an agent that finds only another cluster can report this.
func TestOnlyForeignServersRespond(t *testing.T) {
	other := start(t, gossip.Config{Self: gossip.Member{Name: "s", Region: "eu", Server: "s", Cluster: "B"}})
	nobody := freeAddress(t)
	p := start(t, gossip.Config{Self: gossip.Member{Name: "c", Region: "eu", Cluster: "A"}, Join: []string{other.Address(), nobody}})
	<-p.Tried()
	if got := names(p.ForeignServers()); len(p.Servers()) != 0 || !slices.Equal(got, []string{"s@B"}) {
		t.Errorf("got servers %v and foreign servers %v, want none and s@B", p.Servers(), got)
	}
	if got := p.UnresponsiveAddresses(t.Context()); !slices.Equal(got, []string{nobody}) {
		t.Errorf("%v are silent, want %s", got, nobody)
	}
	start(t, gossip.Config{Self: gossip.Member{Name: "t", Region: "eu", Server: "t", Cluster: "A"}, Bind: nobody})
	await(t, p, "the late server is found", func(m []gossip.Member) bool { return len(m) == 2 })
	if got := p.UnresponsiveAddresses(t.Context()); len(got) != 0 {
		t.Errorf("got unresponsive addresses %v, want none", got)
	}
}
