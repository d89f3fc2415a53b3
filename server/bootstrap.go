package server

import (
	"context"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/gossip"
	"github.com/sheaf-run/agent/server/consensus"
)

const (
	// silentFor is how long a new cluster waits for a join address that does not answer: a server that is still
	// booting there may have the state of a cluster. Autopilot waits for as long before it removes a server.
	silentFor = 5 * time.Minute
	// askAgain is the pause between checks of silent addresses.
	askAgain = 2 * time.Second
)

// founders waits until gossip knows exactly the expected number of founding servers, and this server is the one that
// must found the cluster. The leader adds the other servers, and those that start later. Two servers could found
// separate clusters only if gossip is partitioned at that moment.
func (s *Server) founders(ctx context.Context) ([]consensus.Peer, error) {
	select {
	case <-s.config.Gossip.Tried():
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	deadline := time.Now().Add(silentFor)
	said := ""
	for {
		changed := s.config.Gossip.Changed()
		var silent []string
		if s.config.Expect > 1 && time.Now().Before(deadline) {
			silent = s.config.Gossip.Silent(ctx)
		}
		members := s.config.Gossip.Members()
		state := mayFound(members, s.config.ID, s.config.Expect, silent)
		if s.node.Cluster() != "" { // the leader has greeted this server
			state = founding{joins, ""}
		}
		if state.step == founds {
			s.waiting.Store(nil)
			var peers []consensus.Peer
			for _, m := range members {
				if m.Server != "" {
					peers = append(peers, consensus.Peer{ID: m.Server, Address: m.Address, Voter: true})
				}
			}
			s.config.Logger.Info("founding the cluster", "servers", len(peers))
			return peers, nil
		}
		if why := state.String(); why != said {
			said = why
			s.waiting.Store(&why)
			s.config.Logger.Info("waiting for a cluster", "because", why, "servers", len(s.config.Gossip.Servers()),
				"bootstrap_expect", s.config.Expect)
		}
		var again <-chan time.Time
		if state.step == silence {
			again = time.After(askAgain)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-changed:
		case <-again:
		}
	}
}

// Waiting returns the reason why this server does not belong to a cluster yet, or "".
func (s *Server) Waiting() string {
	if why := s.waiting.Load(); why != nil && s.node.Cluster() == "" {
		return *why
	}
	return ""
}

// founding is the decision of a server without a cluster, based on the agents that it sees.
type founding struct {
	step   step
	detail string
}

// String returns the decision in words.
func (f founding) String() string { return strings.Replace(string(f.step), "%", f.detail, 1) }

// step is the constant part of a founding; % stands for the detail.
type step string

const (
	founds     step = "this server founds it"
	joins      step = "a cluster exists: its leader adds this server"
	isTold     step = "bootstrap_expect is not set: this server only joins an existing cluster"
	waits      step = "not enough servers have started yet"
	tooMany    step = "there are more servers than bootstrap_expect: set it to their number on each of them, or stop some"
	disagrees  step = "the servers' bootstrap_expect differ: set the same on each"
	leftToThem step = "another server founds it"
	outlived   step = "client % belongs to a cluster whose servers are missing: start the servers that have its state, or stop the client and move its data_dir aside to start over"
	silence    step = "no answer from % in join: a server there may have the state of a cluster; start it, or remove the address from join"
)

// mayFound decides whether the server self founds a cluster, based on the members of the gossip pool. All founders
// must reach the same decision, so nobody founds a cluster while there is any doubt. If a cluster with state exists,
// an empty server that founds another one splits it; at the moment, perhaps only a client knows of that cluster, or
// nobody. silent lists the join addresses that do not answer.
func mayFound(members []gossip.Member, self string, expect int, silent []string) founding {
	first, servers, differ, client := "", 0, false, ""
	for _, m := range members {
		switch {
		case m.Server == "" && m.Cluster != "":
			client = m.Name
		case m.Server == "":
		case m.Cluster != "":
			return founding{joins, ""}
		default:
			servers++
			differ = differ || m.Expect != expect && m.Expect != 0
			if first == "" || m.Server < first {
				first = m.Server
			}
		}
	}
	switch {
	case expect == 0:
		return founding{isTold, ""}
	case client != "":
		return founding{outlived, client}
	case differ:
		return founding{disagrees, ""}
	case servers < expect:
		return founding{waits, ""}
	case servers > expect:
		return founding{tooMany, ""}
	case first != self:
		return founding{leftToThem, ""}
	case len(silent) > 0:
		return founding{silence, strings.Join(silent, ", ")}
	}
	return founding{founds, ""}
}
