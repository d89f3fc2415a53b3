package consensus

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"
)

const (
	// healthInterval is how often the leader polls the state of each server. One request per second is cheap, and soon shows that a new
	// server is stable.
	healthInterval = time.Second
	// reconcileInterval is how often autopilot promotes and removes servers.
	reconcileInterval = 2 * time.Second
)

// Health is a server's health, as the leader sees it.
type Health struct {
	ID          string
	Healthy     bool
	Voter       bool
	StableSince time.Time // when Healthy last changed
	Stats
}

// Health returns the leader's view of the servers, sorted by ID, and the number of them that may fail without losing
// the quorum. known is false on followers, and at the very start of a term.
func (n *Node) Health() (servers []Health, tolerance int, known bool) {
	p := n.autopilot.Load()
	if p == nil {
		return nil, 0, false
	}
	s := p.GetState()
	if s == nil || len(s.Servers) == 0 {
		return nil, 0, false
	}
	for id, x := range s.Servers {
		servers = append(servers, Health{
			ID: string(id), Healthy: x.Health.Healthy, Voter: x.HasVotingRights(), StableSince: x.Health.StableSince,
			Stats: Stats{LastContact: x.Stats.LastContact, LastTerm: x.Stats.LastTerm, LastIndex: x.Stats.LastIndex},
		})
	}
	slices.SortFunc(servers, func(a, b Health) int { return cmp.Compare(a.ID, b.ID) })
	return servers, s.FailureTolerance, true
}

// startAutopilot starts the library's loops, and returns a function that stops them and waits.
func (n *Node) startAutopilot(ctx context.Context, r *raft.Raft) (stop func()) {
	p := autopilot.New(guardedRaft{r, n}, &autopilotDelegate{node: n, raft: r, missingSince: map[raft.ServerID]time.Time{}},
		autopilot.WithPromoter(&failedOnlyPromoter{}), autopilot.WithLogger(raftLogger(n.config.Logger, false)),
		autopilot.WithUpdateInterval(healthInterval), autopilot.WithReconcileInterval(reconcileInterval))
	p.Start(ctx)
	n.autopilot.Store(p)
	return func() {
		n.autopilot.Store(nil)
		<-p.Stop()
	}
}

// failedOnlyPromoter removes only servers that have failed. The library's own promoter also removes servers in an unknown state,
// such as one that restarts.
type failedOnlyPromoter struct{ autopilot.StablePromoter }

// FilterFailedServerRemovals implements autopilot.Promoter.
func (*failedOnlyPromoter) FilterFailedServerRemovals(_ *autopilot.Config, _ *autopilot.State,
	f *autopilot.FailedServers) *autopilot.FailedServers {
	waiting := func(x *autopilot.Server) bool { return x.NodeStatus != autopilot.NodeFailed }
	f.FailedVoters = slices.DeleteFunc(f.FailedVoters, waiting)
	f.FailedNonVoters = slices.DeleteFunc(f.FailedNonVoters, waiting)
	return f
}

// autopilotDelegate reports the servers and their state to autopilot, for one term.
type autopilotDelegate struct {
	node     *Node
	raft     serverRemover
	removals sync.Map // the IDs of the servers that are being removed

	mu           sync.Mutex
	missingSince map[raft.ServerID]time.Time // servers missing from gossip, and since when
}

// serverRemover is the part of raft that the delegate uses.
type serverRemover interface {
	RemoveServer(id raft.ServerID, prevIndex uint64, timeout time.Duration) raft.IndexFuture
}

// AutopilotConfig implements autopilot.ApplicationIntegration.
func (s *autopilotDelegate) AutopilotConfig() *autopilot.Config {
	a := s.node.config.Autopilot()
	return &autopilot.Config{
		CleanupDeadServers: a.CleanupDeadServers, LastContactThreshold: time.Duration(a.LastContactThreshold),
		MaxTrailingLogs: a.MaxTrailingLogs, MinQuorum: uint(a.MinQuorum), ServerStabilizationTime: time.Duration(a.ServerStabilizationTime),
	}
}

// NotifyState implements autopilot.ApplicationIntegration.
func (s *autopilotDelegate) NotifyState(*autopilot.State) {}

// KnownServers implements autopilot.ApplicationIntegration. It returns the servers of raft's configuration. A server
// that is missing from gossip has an unknown state until it has been missing for long enough.
func (s *autopilotDelegate) KnownServers() map[raft.ServerID]*autopilot.Server {
	members, _ := s.node.config.Members()
	live := map[raft.ServerID]Member{}
	for _, m := range members {
		live[raft.ServerID(m.ID)] = m
	}
	settings := s.node.config.Autopilot()
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	known := map[raft.ServerID]*autopilot.Server{}
	for _, p := range s.node.Peers() {
		id := raft.ServerID(p.ID)
		x := &autopilot.Server{ID: id, Name: p.ID, Address: raft.ServerAddress(p.Address), RaftVersion: int(raft.ProtocolVersionMax),
			NodeType: autopilot.NodeVoter}
		m, alive := live[id]
		x.Name, x.Version, x.IsLeader = cmp.Or(m.Name, p.ID), m.Version, p.ID == s.node.config.Identity.Server
		switch {
		case x.IsLeader:
			x.NodeStatus = autopilot.NodeAlive
		case alive:
			x.NodeStatus = liveStatus(m.Cluster, *s.node.cluster.Load(), p.Voter)
		default:
			x.NodeStatus = autopilot.NodeUnknown
			if s.missingSince[id].IsZero() {
				s.missingSince[id] = now
			}
			if now.Sub(s.missingSince[id]) >= time.Duration(settings.DeadServerAfter) {
				x.NodeStatus = autopilot.NodeFailed
			}
		}
		if alive || x.IsLeader {
			delete(s.missingSince, id)
		}
		known[id] = x
	}
	return known
}

// liveStatus returns a live server's status for its leader. Two clusters in one gossip pool may both have added a new
// server, and the length of its log does not show to which one it belongs. The server gets a vote once it reports this
// cluster, and is removed if it reports another.
func liveStatus(serverCluster, ownCluster string, voter bool) autopilot.NodeStatus {
	switch {
	case voter || serverCluster == ownCluster:
		return autopilot.NodeAlive
	case serverCluster == "":
		return autopilot.NodeUnknown
	}
	return autopilot.NodeFailed
}

// FetchServerStats implements autopilot.ApplicationIntegration.
func (s *autopilotDelegate) FetchServerStats(ctx context.Context,
	servers map[raft.ServerID]*autopilot.Server) map[raft.ServerID]*autopilot.ServerStats {
	var mu sync.Mutex
	out := map[raft.ServerID]*autopilot.ServerStats{}
	var all sync.WaitGroup
	for id, x := range servers {
		all.Go(func() {
			got := s.node.Stats()
			if string(id) != s.node.config.Identity.Server {
				var err error
				if got, err = s.node.config.Stats(ctx, string(x.Address)); err != nil {
					s.node.config.Logger.Debug("cannot get the state of a server", "server", id, "error", err)
					return
				}
				if got.Server != string(id) { // another server has taken its address
					return
				}
			}
			mu.Lock()
			defer mu.Unlock()
			out[id] = &autopilot.ServerStats{LastContact: got.LastContact, LastTerm: got.LastTerm, LastIndex: got.LastIndex}
		})
	}
	all.Wait()
	return out
}

// RemoveFailedServer implements autopilot.ApplicationIntegration. Autopilot has checked that a quorum remains, and
// must not wait for raft. It calls this again while the server is still there.
func (s *autopilotDelegate) RemoveFailedServer(x *autopilot.Server) {
	if _, isUnderWay := s.removals.LoadOrStore(x.ID, true); isUnderWay {
		return
	}
	s.node.config.Logger.Warn("removing a dead server", "server", x.ID, "address", x.Address)
	go func() {
		defer s.removals.Delete(x.ID)
		if err := s.node.await(context.Background(), s.raft.RemoveServer(x.ID, 0, changeTimeout)); err != nil {
			s.node.config.Logger.Warn("cannot remove a dead server", "server", x.ID, "error", err)
		}
	}()
}
