package server

import (
	"context"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// LeaderChanged returns a channel that is closed when the leader, or the result of IsLeader, changes. Call it before reading them.
func (s *Server) LeaderChanged() <-chan struct{} { return s.node.Changed() }

// IsLeader reports whether this server leads and accepts work, which is shortly after its election.
func (s *Server) IsLeader() bool { return s.term.Load() != nil }

// RaftStats returns raft's own statistics.
func (s *Server) RaftStats() map[string]string { return s.node.RaftStats() }

// Cluster returns the ID of this server's cluster, or "" if it has none yet.
func (s *Server) Cluster() string { return s.node.Cluster() }

// Transfer transfers leadership to the voter id, or to the most up-to-date one if id is "".
func (s *Server) Transfer(ctx context.Context, id string) error {
	if _, err := s.currentTerm(); err != nil {
		return err
	}
	return s.node.Transfer(ctx, id)
}

// RemovePeer removes a server from the configuration. It rejects a live server unless force is set, because the
// leader would add it again.
func (s *Server) RemovePeer(ctx context.Context, id string, force bool) error {
	if _, err := s.currentTerm(); err != nil {
		return err
	}
	if s.config.Gossip != nil && !force && id != s.config.ID {
		for _, m := range s.config.Gossip.Servers() {
			if m.Server == id && !m.Leaving {
				return sheaf.Conflict.Errorf("server %s is alive at %s and would be added again", id, m.Address).WithField("id").
					WithHint("run `agent server leave` there, or stop it first")
			}
		}
	}
	return s.node.Remove(ctx, id)
}

// SetAutopilot replaces the settings if they were last changed at index; 0 replaces them in any case.
func (s *Server) SetAutopilot(ctx context.Context, a sheaf.Autopilot, index uint64) (uint64, error) {
	if err := a.Check(); err != nil {
		return 0, err
	}
	return s.write(ctx, fsm.NewSetOperator(a, index).GetSetOperator())
}

// Tolerance returns the number of servers that may fail without losing the quorum; -1 on followers.
func (s *Server) Tolerance() int {
	if _, n, ok := s.node.Health(); ok {
		return n
	}
	return -1
}

// withHealth adds the leader's view of each member's health.
func (s *Server) withHealth(list []Member) []Member {
	known, _, _ := s.node.Health()
	for _, h := range known {
		for i := range list {
			if list[i].ID == h.ID {
				list[i].Health = &Health{Healthy: h.Healthy, StableSince: h.StableSince.UTC(), LastContact: sheaf.Duration(h.LastContact),
					LastTerm: h.LastTerm, LastIndex: h.LastIndex}
			}
		}
	}
	return list
}
