package gossip

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/memberlist"

	"github.com/sheaf-run/agent/sheaf"
)

// Member is an agent as the pool knows it. Its JSON form, with short keys, is the metadata that gossip transmits.
type Member struct {
	Name    string       `json:"-"` // unique in the pool
	Gossip  string       `json:"-"` // its gossip address, as the pool sees it
	Region  string       `json:"r"`
	Address string       `json:"a"`           // host:port of its RPC listener
	HTTP    string       `json:"h,omitempty"` // host:port of its HTTP listener
	HTTPS   bool         `json:"t,omitempty"` // HTTP is served over TLS
	Server  string       `json:"s,omitempty"` // its server ID; empty if it is not a server
	Node    sheaf.NodeID `json:"n,omitempty"` // its node ID; empty if it is not a client
	Expect  int          `json:"e,omitempty"` // of a server: number of servers that bootstrap a cluster together
	Cluster string       `json:"c,omitempty"` // ID of the agent's cluster; empty if it has none yet
	Leaving bool         `json:"l,omitempty"` // of a server: it is leaving its cluster
	Version string       `json:"v,omitempty"` // of the program
	// Federation is the region's name in its federation, on servers that connect to other regions.
	Federation string `json:"f,omitempty"`
}

func (m Member) encode() []byte {
	b, err := json.Marshal(m)
	if err != nil {
		panic("gossip: a member of plain strings has no JSON form: " + err.Error())
	}
	return b
}

// Members returns the live agents of the pool, sorted by name, including this one.
func (p *Pool) Members() []Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.SortedFunc(maps.Values(p.members), func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
}

// Servers returns the live servers of the region, sorted by name, except for those of other clusters. A client can try
// them in any order: a follower returns the leader's address.
func (p *Pool) Servers() []Member {
	own := p.cluster()
	return slices.DeleteFunc(p.Members(), func(m Member) bool { return m.Server == "" || m.foreignTo(own) })
}

// Changed returns a channel that is closed when Members changes. Call it before Members, so that no change is missed.
func (p *Pool) Changed() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.changed
}

// setMember records that the agent name is alive as m, or gone.
func (p *Pool) setMember(name string, m Member, alive bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if alive {
		if p.members[name] == m {
			return
		}
		p.members[name] = m
		delete(p.foreign, name)
	} else {
		delete(p.members, name)
	}
	close(p.changed)
	p.changed = make(chan struct{})
}

// delegate is memberlist's view of a Pool.
type delegate struct{ p *Pool }

// NodeMeta returns the metadata of this agent for others.
func (d delegate) NodeMeta(limit int) []byte {
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	b := d.p.self.encode()
	if len(b) > limit {
		// Only Update can have increased the size. Drop the version, which has no effect, and a client's cluster,
		// which is only a hint.
		short := d.p.self
		short.Version = ""
		b = short.encode()
		if len(b) > limit && short.Server == "" {
			short.Cluster = ""
			b = short.encode()
		}
	}
	return b[:min(len(b), limit)]
}

// NotifyMsg does nothing: there are no user messages.
func (delegate) NotifyMsg([]byte) {}

// GetBroadcasts returns nothing: there are no user messages.
func (delegate) GetBroadcasts(int, int) [][]byte { return nil }

// NotifyJoin is called for an agent that joined.
func (d delegate) NotifyJoin(n *memberlist.Node) { d.NotifyUpdate(n) }

// NotifyUpdate is called for an agent whose metadata changed.
func (d delegate) NotifyUpdate(n *memberlist.Node) {
	m, ok := decodeMember(n)
	if !ok {
		d.p.log.Warn("ignoring a gossip member with unreadable metadata", "member", n.Name)
		return
	}
	d.p.trackLost(n.Name, m.Gossip, true)
	d.p.setMember(n.Name, m, true)
}

// NotifyLeave is called for an agent that left or was declared dead.
func (d delegate) NotifyLeave(n *memberlist.Node) {
	d.p.trackLost(n.Name, n.Address(), false)
	d.p.setMember(n.Name, Member{}, false)
}
