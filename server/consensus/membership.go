package consensus

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sheaf-run/agent/sheaf"
)

// Member is a live server of the region, according to gossip.
type Member struct {
	ID      string
	Name    string
	Address string // host:port of its raft
	Cluster string // ID of its cluster; empty if it has none
	Version string
	Leaving bool // it has requested its removal
}

// Stats is the state of a server's log.
type Stats struct {
	LastContact time.Duration // time since the last contact with the leader; 0 on the leader, negative if never
	LastTerm    uint64        // of the last entry
	LastIndex   uint64
	Server      string // ID of the responding server
}

const (
	// changeTimeout limits how long a configuration change may wait in the queue.
	changeTimeout = 10 * time.Second
	// addServerBackoff is the delay before another attempt to add a server.
	addServerBackoff = 2 * time.Second
)

// Stats returns the state of this server's own log. A server with a full disk hears from its leader but stores
// nothing. Its LastContact is then the time since the disk became full, so that it counts as unhealthy.
func (n *Node) Stats() Stats {
	s := Stats{LastContact: n.LastContact(), Server: n.config.Identity.Server}
	r := n.raft.Load()
	if r == nil {
		return s
	}
	s.LastContact = max(s.LastContact, n.store.fullFor())
	s.LastIndex = r.LastIndex()
	s.LastTerm = lastTerm(r)
	return s
}

// lastTerm returns the term of the last entry, which raft provides only as a string.
func lastTerm(r *raft.Raft) uint64 {
	term, err := strconv.ParseUint(r.Stats()["last_log_term"], 10, 64)
	if err != nil {
		return 0
	}
	return term
}

// RaftStats returns raft's own statistics.
func (n *Node) RaftStats() map[string]string {
	r := n.raft.Load()
	if r == nil {
		return nil
	}
	return r.Stats()
}

// Responds reports whether a server answers now. Its health is seconds old.
func (n *Node) Responds(ctx context.Context, id string) bool {
	if id == n.config.Identity.Server {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, healthInterval)
	defer cancel()
	_, err := n.config.Stats(ctx, peerAddress(n.Peers(), id))
	return err == nil
}

// Remove removes a server from the configuration. It cannot remove this server, the leader. An unknown server is
// NotFound.
func (n *Node) Remove(ctx context.Context, id string) error {
	r, err := n.leaderRaft()
	if err != nil {
		return err
	}
	if id == n.config.Identity.Server {
		return sheaf.Conflict.New("the leader cannot remove itself").WithField("id").
			WithHint("transfer leadership first: agent operator raft transfer-leadership")
	}
	peers := n.Peers()
	if !slices.ContainsFunc(peers, func(p Peer) bool { return p.ID == id }) {
		return sheaf.NotFound.Errorf("there is no server %q", id).WithField("id").
			WithHint("`agent operator raft list-peers` shows the servers' IDs")
	}
	n.removal.Lock()
	defer n.removal.Unlock()
	return n.await(ctx, r.RemoveServer(raft.ServerID(id), 0, changeTimeout))
}

// Transfer transfers leadership to the server id, or to the most up-to-date one if id is empty. It returns once this server has stepped
// down.
func (n *Node) Transfer(ctx context.Context, id string) error {
	r, err := n.leaderRaft()
	if err != nil {
		return err
	}
	peers := slices.DeleteFunc(n.Peers(), func(p Peer) bool {
		return !p.Voter || p.ID == n.config.Identity.Server || id != "" && p.ID != id
	})
	if len(peers) == 0 {
		msg := "there is no other voter"
		if id != "" {
			msg = fmt.Sprintf("there is no other voter with ID %q", id)
		}
		return sheaf.Conflict.New(msg).WithField("id").WithHint("`agent operator raft list-peers` shows the voters")
	}
	transfer := func() error {
		if id != "" {
			return r.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(peers[0].Address)).Error()
		}
		return r.LeadershipTransfer().Error()
	}
	return n.runExclusive(ctx, transfer)
}

// runExclusive stops Config.Lead and runs f. If this server still leads, Lead then starts again.
func (n *Node) runExclusive(ctx context.Context, f func() error) error {
	failed := make(chan error, 1)
	select {
	case n.exclusiveOps <- func() { failed <- f() }:
	case <-ctx.Done():
		return timeoutError(ctx.Err())
	}
	select {
	case err := <-failed:
		if err != nil {
			return sheaf.Unavailable.New("the servers could not agree").WithCause(err).WithHint("try again in a moment")
		}
		return nil
	case <-ctx.Done():
		return timeoutError(ctx.Err())
	}
}

// runMembership maintains the configuration while this server leads: it adds servers that gossip finds, and lets
// autopilot promote and remove them.
func (n *Node) runMembership(ctx context.Context, r *raft.Raft) {
	if n.config.Members == nil {
		return
	}
	stop := n.startAutopilot(ctx, r)
	defer stop()
	warned := map[string]bool{}
	for {
		members, changed := n.config.Members()
		var retry <-chan time.Time
		if err := n.reconcileMembers(ctx, r, members, warned); err != nil && ctx.Err() == nil {
			n.config.Logger.Warn("cannot add a server", "error", err, "retry", addServerBackoff)
			retry = time.After(addServerBackoff)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-retry:
		}
	}
}

// reconcileMembers adds new members as nonvoters, and updates the addresses of those that moved. If a member has taken the
// address of another server, it removes that one first: raft allows only one server per address.
func (n *Node) reconcileMembers(ctx context.Context, r *raft.Raft, members []Member, warned map[string]bool) error {
	alive := map[string][]string{} // addresses by ID
	for _, m := range members {
		alive[m.ID] = append(alive[m.ID], m.Address)
	}
	alive[n.config.Identity.Server] = []string{n.config.Address}
	for _, m := range members {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if ownCluster := *n.cluster.Load(); m.Cluster != "" && ownCluster != "" && m.Cluster != ownCluster {
			if !warned[m.ID] {
				n.config.Logger.Warn("ignoring a server of another cluster in the gossip pool", "server", m.Name, "address", m.Address,
					"cluster", m.Cluster, "ours", ownCluster)
				warned[m.ID] = true
			}
			continue
		}
		if m.Leaving || m.Cluster == "" && outnumbered(members, *n.cluster.Load()) {
			continue
		}
		peers := n.Peers()
		if recorded := canonicalAddress(peerAddress(peers, m.ID)); recorded != "" && recorded != m.Address {
			reason := ""
			if slices.Contains(alive[m.ID], recorded) {
				reason = "the server there is alive"
			} else if behind, err := n.isStaleCopy(ctx, m); err != nil {
				return err
			} else if behind {
				reason = "it is missing entries that the server there had"
			}
			if reason != "" {
				if !warned[m.Address] {
					n.config.Logger.Error("ignoring a server that runs on a copy of another server's data directory", "reason", reason,
						"server", m.ID, "address", recorded, "copy", m.Name, "copy_address", m.Address)
					warned[m.Address] = true
				}
				continue
			}
		}
		if n.config.RejectReason != nil && peerAddress(peers, m.ID) == "" {
			if reason := n.config.RejectReason(ctx, m); reason != "" {
				if !warned[m.ID] {
					n.config.Logger.Error("refusing a new server", "reason", reason, "server", m.Name, "address", m.Address)
					warned[m.ID] = true
				}
				continue
			}
		}
		for _, c := range planChanges(peers, m, alive) {
			n.config.Logger.Info(c.description, "server", c.id, "name", m.Name, "address", m.Address)
			if err := n.await(ctx, c.apply(guardedRaft{r, n})); err != nil {
				return fmt.Errorf("%s %s at %s: %w", c.description, c.id, m.Address, err)
			}
		}
	}
	return nil
}

// peerAddress returns a server's address in the configuration, or "".
func peerAddress(peers []Peer, id string) string {
	for _, p := range peers {
		if p.ID == id {
			return p.Address
		}
	}
	return ""
}

// outnumbered reports whether another cluster in the pool has more live servers than ours. New servers are then left
// to that cluster.
func outnumbered(members []Member, ownCluster string) bool {
	count := map[string]int{}
	for _, m := range members {
		count[m.Cluster]++
	}
	for cluster, servers := range count {
		if cluster != "" && cluster != ownCluster && servers > count[ownCluster] {
			return true
		}
	}
	return false
}

// configChange is one change of raft's configuration.
type configChange struct {
	description string
	id          string
	apply       func(guardedRaft) raft.Future
}

// planChanges returns the changes that add a member to the configuration, in order. Gossip is only a hint: a member
// never replaces a live server. alive has the addresses of the live servers by ID.
func planChanges(peers []Peer, m Member, alive map[string][]string) []configChange {
	id, address := raft.ServerID(m.ID), raft.ServerAddress(m.Address)
	var out []configChange
	add := configChange{"adding a server as a nonvoter", m.ID, func(r guardedRaft) raft.Future {
		return r.AddNonvoter(id, address, 0, changeTimeout)
	}}
	for _, p := range peers {
		switch {
		case p.ID == m.ID && p.Address == m.Address:
			return nil
		case p.ID == m.ID && p.Voter:
			add = configChange{"updating the address of a voter", m.ID, func(r guardedRaft) raft.Future {
				return r.AddVoter(id, address, 0, changeTimeout)
			}}
		case p.ID == m.ID:
			add.description = "updating the address of a nonvoter"
		case p.Address == m.Address && slices.Contains(alive[p.ID], canonicalAddress(p.Address)):
			return nil // gossip is outdated, or the member claims another server's address
		case p.Address == m.Address && len(alive[p.ID]) > 0:
			spare := aliasAddress(p.Address)
			for slices.ContainsFunc(peers, func(q Peer) bool { return q.Address == spare }) {
				spare = aliasAddress(spare)
			}
			out = append(out, configChange{"releasing the old address of a server that moved", p.ID, func(r guardedRaft) raft.Future {
				return r.AddNonvoter(raft.ServerID(p.ID), raft.ServerAddress(spare), 0, changeTimeout) // a voter keeps its vote
			}})
		case p.Address == m.Address:
			old := p.ID
			out = append(out, configChange{"removing a server that was replaced", old, func(r guardedRaft) raft.Future {
				return r.RemoveServer(raft.ServerID(old), 0, changeTimeout)
			}})
		}
	}
	return append(out, add)
}
