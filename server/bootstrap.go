package server

import (
	"context"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/server/consensus"
)

const (
	// joinTimeout is how long a new cluster waits for a join address that does not answer: a server that is still
	// booting there may have the state of a cluster. Autopilot waits for as long before it removes a server.
	joinTimeout = 5 * time.Minute
	// joinRetryInterval is the time between checks of join addresses that do not respond.
	joinRetryInterval = 2 * time.Second
)

// awaitBootstrapPeers waits until gossip knows exactly the expected number of servers, and this server is the one that must bootstrap the
// cluster. The leader adds the other servers, and those that start later. Two servers could bootstrap separate clusters only if gossip is
// partitioned at that moment.
func (s *Server) awaitBootstrapPeers(ctx context.Context) ([]consensus.Peer, error) {
	select {
	case <-s.config.Gossip.Tried():
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	deadline := time.Now().Add(joinTimeout)
	logged := ""
	for {
		changed := s.config.Gossip.Changed()
		var unreachable []string
		if s.config.Expect > 1 && time.Now().Before(deadline) {
			unreachable = s.config.Gossip.UnresponsiveAddresses(ctx)
		}
		members := s.config.Gossip.Members()
		decision := decideBootstrap(members, s.config.ID, s.config.Expect, unreachable)
		if s.node.Cluster() != "" { // the leader has contacted this server
			decision = bootstrapDecision{clusterExists, ""}
		}
		if decision.state == bootstrapHere {
			s.waitReason.Store(nil)
			var peers []consensus.Peer
			for _, m := range members {
				if m.Server != "" {
					peers = append(peers, consensus.Peer{ID: m.Server, Address: m.Address, Voter: true})
				}
			}
			s.config.Logger.Info("bootstrapping the cluster", "servers", len(peers))
			return peers, nil
		}
		if reason := decision.String(); reason != logged {
			logged = reason
			s.waitReason.Store(&reason)
			s.config.Logger.Info("waiting for a cluster", "because", reason, "servers", len(s.config.Gossip.Servers()),
				"bootstrap_expect", s.config.Expect)
		}
		var retry <-chan time.Time
		if decision.state == joinUnreachable {
			retry = time.After(joinRetryInterval)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-changed:
		case <-retry:
		}
	}
}

// BootstrapWaitReason returns the reason why this server does not belong to a cluster yet, or "".
func (s *Server) BootstrapWaitReason() string {
	if reason := s.waitReason.Load(); reason != nil && s.node.Cluster() == "" {
		return *reason
	}
	return ""
}

// bootstrapDecision is the decision of a server without a cluster, based on the agents that it sees.
type bootstrapDecision struct {
	state  bootstrapState
	detail string
}

// String returns the decision in words.
func (d bootstrapDecision) String() string { return strings.Replace(string(d.state), "%", d.detail, 1) }

// bootstrapState is the constant part of a bootstrapDecision; % stands for the detail.
type bootstrapState string

const (
	bootstrapHere      bootstrapState = "this server bootstraps it"
	clusterExists      bootstrapState = "a cluster exists: its leader adds this server"
	expectUnset        bootstrapState = "bootstrap_expect is not set: this server only joins an existing cluster"
	tooFewServers      bootstrapState = "not enough servers have started yet"
	tooManyServers     bootstrapState = "there are more servers than bootstrap_expect: set it to their number on each of them, or stop some"
	expectMismatch     bootstrapState = "the servers' bootstrap_expect differ: set the same on each"
	bootstrapElsewhere bootstrapState = "another server bootstraps it"
	orphanedClient     bootstrapState = "client % belongs to a cluster whose servers are missing: " +
		"start the servers that have its state, or stop the client and move its data_dir aside to start over"
	joinUnreachable bootstrapState = "no answer from % in join: a server there may have the state of a cluster; " +
		"start it, or remove the address from join"
)

// decideBootstrap decides whether the server self bootstraps a cluster, based on the members of the gossip pool. All servers must reach the
// same decision, so none bootstraps while there is any doubt. If a cluster with state exists, an empty server that bootstraps another one
// splits it; at the moment, perhaps only a client knows of that cluster, or nobody. unreachable lists the join addresses that do not
// respond.
func decideBootstrap(members []gossip.Member, self string, expect int, unreachable []string) bootstrapDecision {
	first, servers, mismatch, client := "", 0, false, ""
	for _, m := range members {
		switch {
		case m.Server == "" && m.Cluster != "":
			client = m.Name
		case m.Server == "":
		case m.Cluster != "":
			return bootstrapDecision{clusterExists, ""}
		default:
			servers++
			mismatch = mismatch || m.Expect != expect && m.Expect != 0
			if first == "" || m.Server < first {
				first = m.Server
			}
		}
	}
	switch {
	case expect == 0:
		return bootstrapDecision{expectUnset, ""}
	case client != "":
		return bootstrapDecision{orphanedClient, client}
	case mismatch:
		return bootstrapDecision{expectMismatch, ""}
	case servers < expect:
		return bootstrapDecision{tooFewServers, ""}
	case servers > expect:
		return bootstrapDecision{tooManyServers, ""}
	case first != self:
		return bootstrapDecision{bootstrapElsewhere, ""}
	case len(unreachable) > 0:
		return bootstrapDecision{joinUnreachable, strings.Join(unreachable, ", ")}
	}
	return bootstrapDecision{bootstrapHere, ""}
}
