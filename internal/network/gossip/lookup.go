package gossip

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// refreshInterval limits how often an agent asks for the list of all members: hundreds of clients may search for one dead node.
const refreshInterval = 30 * time.Second

// Node returns the live member with a client's ID. If there is none, the pool soon fetches the members from a server. News of a join
// can miss an agent, and memberlist would take up to minutes to repair that.
func (p *Pool) Node(id sheaf.NodeID) (Member, bool) {
	for _, m := range p.Members() {
		if m.Node == id {
			return m, true
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.needsRefresh = true
	return Member{}, false
}

// refreshAddress returns the address of a server from which to fetch the members now, or "".
func (p *Pool) refreshAddress(own string, now time.Time) string {
	servers := slices.DeleteFunc(p.Servers(), func(m Member) bool { return m.Gossip == own })
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.needsRefresh || len(servers) == 0 || now.Sub(p.refreshed) < refreshInterval {
		return ""
	}
	p.needsRefresh, p.refreshed = false, now
	return servers[rand.IntN(len(servers))].Gossip
}
