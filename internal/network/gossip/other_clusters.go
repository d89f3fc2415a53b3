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
	// foreignRetryDelay is the delay before another attempt to join at the address of another cluster's agent: each attempt
	// transfers the list of all members.
	foreignRetryDelay = time.Minute
	// maxForeignMembers is the number of agents of other clusters that are remembered.
	maxForeignMembers = 64
)

// errOtherCluster is the reason for rejecting agents of another cluster. memberlist preserves only the message of errors.
var errOtherCluster = errors.New("the agents there belong to another cluster")

// foreignMember is an agent of another cluster, with the time of its last contact.
type foreignMember struct {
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

// ForeignServers returns the rejected servers of other clusters, sorted by name. The gossip of two clusters must not mix:
// their agents may have the same names, and each cluster would search for the lost agents of the other.
func (p *Pool) ForeignServers() []Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	var list []Member
	for _, name := range slices.Sorted(maps.Keys(p.foreign)) {
		if o := p.foreign[name]; o.Server != "" && time.Since(o.seen) < 2*foreignRetryDelay {
			list = append(list, o.Member)
		}
	}
	return list
}

// rejectForeign records an agent of another cluster, and logs the first one of each cluster. The caller must hold p.mu.
func (p *Pool) rejectForeign(m Member) {
	known := false
	for _, o := range p.foreign {
		known = known || o.Cluster == m.Cluster
	}
	if !known {
		p.log.Warn("rejecting the agents of another cluster; compare join in the configurations", "agent", m.Name, "address", m.Gossip,
			"cluster", m.Cluster, "ours", p.self.Cluster)
	}
	if _, covered := p.foreign[m.Name]; covered || len(p.foreign) < maxForeignMembers {
		p.foreign[m.Name] = foreignMember{m, time.Now()}
	}
}

// decodeMember decodes the metadata of an agent. ok is false if it is missing or malformed.
func decodeMember(n *memberlist.Node) (Member, bool) {
	var m Member
	if json.Unmarshal(n.Meta, &m) != nil {
		return Member{}, false
	}
	m.Name, m.Gossip = n.Name, n.Address()
	return m, true
}

// NotifyMerge rejects to join a pool that has agents of another cluster but none of this agent's.
func (d delegate) NotifyMerge(peers []*memberlist.Node) error {
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	own := d.p.self.Cluster
	var foreign []Member
	for _, n := range peers {
		m, ok := decodeMember(n)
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
		d.p.rejectForeign(m)
	}
	return fmt.Errorf("%w: %s", errOtherCluster, foreign[0].Cluster)
}

// NotifyAlive ignores an agent of another cluster that a third agent reports. A known member that now belongs to
// another cluster, because a new server was added there, remains known: the leader has to learn about it.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	if _, known := d.p.members[n.Name]; known || n.Name == d.p.self.Name {
		return nil
	}
	m, ok := decodeMember(n)
	if !ok || !m.foreignTo(d.p.self.Cluster) {
		return nil
	}
	d.p.rejectForeign(m)
	return errOtherCluster
}

// isOtherCluster reports whether joining failed because the agents there belong to another cluster. memberlist passes on only
// the text of an error.
func isOtherCluster(err error) bool {
	return err != nil && strings.Contains(err.Error(), errOtherCluster.Error())
}
