package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// duplicateTimeout is the timeout for checking whether another server with this one's identity is alive.
	duplicateTimeout = 2 * time.Second
	// duplicateCheckInterval is the time between two checks. leaderlessTimeout is how long this server may know no leader while its
	// duplicate is alive.
	duplicateCheckInterval = 2 * time.Second
	leaderlessTimeout      = 10 * time.Second
)

// checkMoved makes sure, before raft starts, that this server's directory was moved to its address and not copied.
// Until then the server does not announce its ID in gossip: a leader would update the server's address.
func (s *Server) checkMoved(ctx context.Context) error {
	if s.previousAddress == "" {
		return nil
	}
	select {
	case <-s.config.Gossip.Tried(): // the first member to appear may not know the original's new address yet
	case <-ctx.Done():
		return nil
	}
	if m, _, ok := s.findDuplicate(ctx); ok {
		return consensus.MarkCopy(s.config.DataDir, fmt.Sprintf("%s at %s", m.Name, m.Address))
	}
	s.config.Gossip.Update(func(m *gossip.Member) { m.Server = s.config.ID })
	return nil
}

// findDuplicate returns another live server with this one's identity, and the state of its log. It queries the servers that gossip
// knows, and the address at which this server's directory was last used.
func (s *Server) findDuplicate(ctx context.Context) (member gossip.Member, stats consensus.Stats, ok bool) {
	candidates := slices.DeleteFunc(s.config.Gossip.Members(), func(m gossip.Member) bool { return m.Server != s.config.ID })
	if s.previousAddress != "" {
		candidates = append(candidates, gossip.Member{Name: s.config.ID, Address: s.previousAddress})
	}
	for _, m := range candidates {
		if m.Address == s.config.Address {
			continue
		}
		// Gossip lists a dead agent for some more seconds, and another one may have taken its address.
		ctx, cancel := context.WithTimeout(ctx, duplicateTimeout)
		stats, _, err := s.peers.stats(ctx, m.Address)
		cancel()
		if err == nil && (stats.Server == s.config.ID || stats.Server == "" && m.Server != "") {
			return m, stats, true
		}
	}
	return gossip.Member{}, consensus.Stats{}, false
}

// watchDuplicates stops this server if another one has replaced it: a copy may have been started while this server was
// away. The cluster follows one of the two, and the other would stand for election in its name.
func (s *Server) watchDuplicates(ctx context.Context) error {
	if s.config.Gossip == nil {
		return nil
	}
	tick := time.NewTicker(duplicateCheckInterval)
	defer tick.Stop()
	lastLeader := time.Now()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if address, _ := s.node.Leader(); address != "" {
			lastLeader = time.Now()
			continue
		}
		if time.Since(lastLeader) < leaderlessTimeout {
			continue
		}
		if m, stats, ok := s.findDuplicate(ctx); ok && stats.LastContact >= 0 && stats.LastContact < leaderlessTimeout {
			return sheaf.Conflict.Errorf("server %s at %s has this server's identity, %s, and the cluster uses that one",
				m.Name, m.Address, s.config.ID).WithField("data_dir").
				WithHint(
					"one of the two data directories is a copy: stop the other server if it is the wrong one; " +
						"to make this a new server, run `agent operator raft reset` here")
		}
	}
}
