package gossip

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// strangerFor is the pause before another attempt to join at the address of another cluster's agent: each attempt
	// transfers the list of all members.
	strangerFor = time.Minute
	// maxStrangers is the number of agents of other clusters that are remembered.
	maxStrangers = 64
)

// errOtherCluster is the reason for refusing agents of another cluster. memberlist preserves only the text of errors.
var errOtherCluster = errors.New("the agents there belong to another cluster")

// stranger is an agent of another cluster, with the time of its last contact.
type stranger struct {
	Member
	seen time.Time
}

// foreignTo reports whether m belongs to another cluster than own. An agent without a cluster is never foreign.
func (m Member) foreignTo(own string) bool {
	return own != "" && m.Cluster != "" && m.Cluster != own
}

// cluster returns the ID of this agent's own cluster, or "" if it has none.
func (p *Pool) cluster() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.self.Cluster
}

// Strangers returns the refused servers of other clusters, sorted by name. The gossip of two clusters must not mix:
// their agents may have the same names, and each cluster would look for the lost agents of the other.
func (p *Pool) Strangers() []Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	var list []Member
	for _, name := range slices.Sorted(maps.Keys(p.others)) {
		if o := p.others[name]; o.Server != "" && time.Since(o.seen) < 2*strangerFor {
			list = append(list, o.Member)
		}
	}
	return list
}

// turnAway records an agent of another cluster, and logs the first one of each cluster. The caller must hold p.mu.
func (p *Pool) turnAway(m Member) {
	known := false
	for _, o := range p.others {
		known = known || o.Cluster == m.Cluster
	}
	if !known {
		p.log.Warn("turning away the agents of another cluster; compare join in the configurations", "agent", m.Name, "address", m.Gossip,
			"cluster", m.Cluster, "ours", p.self.Cluster)
	}
	if _, there := p.others[m.Name]; there || len(p.others) < maxStrangers {
		p.others[m.Name] = stranger{m, time.Now()}
	}
}

// memberOf decodes the metadata of an agent. ok is false if it is missing or malformed.
func memberOf(n *memberlist.Node) (Member, bool) {
	var m Member
	if json.Unmarshal(n.Meta, &m) != nil {
		return Member{}, false
	}
	m.Name, m.Gossip = n.Name, n.Address()
	return m, true
}

// NotifyMerge refuses to join a pool that has agents of another cluster but none of this agent's.
func (d delegate) NotifyMerge(peers []*memberlist.Node) error {
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	own := d.p.self.Cluster
	var foreign []Member
	for _, n := range peers {
		m, ok := memberOf(n)
		if !ok || n.State != memberlist.StateAlive {
			continue
		}
		if own != "" && m.Cluster == own {
			return nil
		}
		if m.foreignTo(own) {
			foreign = append(foreign, m)
		}
	}
	if len(foreign) == 0 {
		return nil
	}
	for _, m := range foreign {
		d.p.turnAway(m)
	}
	return fmt.Errorf("%w: %s", errOtherCluster, foreign[0].Cluster)
}

// NotifyAlive ignores an agent of another cluster that a third agent reports. A known member that now belongs to
// another cluster, because a new server was added there, remains known: the leader has to learn about it.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	m, ok := memberOf(n)
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	_, known := d.p.members[n.Name]
	if !ok || known || n.Name == d.p.self.Name || !m.foreignTo(d.p.self.Cluster) {
		return nil
	}
	d.p.turnAway(m)
	return errOtherCluster
}

// otherCluster reports whether joining failed because the agents there belong to another cluster.
func otherCluster(err error) bool {
	return err != nil && strings.Contains(err.Error(), errOtherCluster.Error())
}
