package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/server/rpc"
	"github.com/sheaf-run/agent/sheaf"
)

// gossipMembers returns the servers that gossip knows, for consensus.
func (s *Server) gossipMembers() ([]consensus.Member, <-chan struct{}) {
	changed := s.config.Gossip.Changed()
	var list []consensus.Member
	for _, m := range s.config.Gossip.Members() {
		if m.Server == "" {
			continue
		}
		list = append(list,
			consensus.Member{ID: m.Server, Name: m.Name, Address: m.Address, Cluster: m.Cluster, Version: m.Version, Leaving: m.Leaving})
	}
	return list, changed
}

// peers holds one connection to each server in use.
type peers struct {
	dialer wire.Dialer

	mu     sync.Mutex
	conns  map[string]*grpc.ClientConn
	closed bool
}

func newPeers(d wire.Dialer) *peers { return &peers{dialer: d, conns: map[string]*grpc.ClientConn{}} }

func (p *peers) client(address string) (wire.PeersClient, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, sheaf.Unavailable.New("this server is stopping")
	}
	c := p.conns[address]
	if c == nil {
		var err error
		if c, err = p.dialer.Server(address); err != nil {
			return nil, fmt.Errorf("connect to the server at %s: %w", address, err)
		}
		p.conns[address] = c
	}
	return wire.NewPeersClient(c), nil
}

// run keeps the connections until ctx ends.
func (p *peers) run(ctx context.Context) error {
	<-ctx.Done()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	var err error
	for _, c := range p.conns {
		err = errors.Join(err, c.Close())
	}
	return err
}

// stats queries the server at address for the state of its log, and for the highest level of the log that it supports.
func (p *peers) stats(ctx context.Context, address string) (stats consensus.Stats, supported uint32, err error) {
	c, err := p.client(address)
	if err != nil {
		return stats, 0, err
	}
	got, err := c.Stats(ctx, &wire.StatsRequest{})
	if err != nil {
		return stats, 0, fmt.Errorf("get the state of %s: %w", address, err)
	}
	stats = consensus.Stats{LastContact: time.Duration(got.LastContactMs) * time.Millisecond, LastTerm: got.LastTerm,
		LastIndex: got.LastIndex,
		Server:    got.Server}
	return stats, got.Level, nil
}

// peerService serves requests of other servers.
type peerService struct {
	wire.UnimplementedPeersServer
	server *Server
}

// Stats returns the state of this server's log.
func (p peerService) Stats(context.Context, *wire.StatsRequest) (*wire.StatsResponse, error) {
	s := p.server.node.Stats()
	return &wire.StatsResponse{LastContactMs: s.LastContact.Milliseconds(), LastTerm: s.LastTerm, LastIndex: s.LastIndex, Server: s.Server,
		Level: p.server.levels.own, WallMs: time.Now().UnixMilli()}, nil
}

// Leave removes the server that calls it.
func (p peerService) Leave(ctx context.Context, req *wire.LeaveRequest) (*wire.LeaveResponse, error) {
	_, err := p.server.currentTerm()
	if err == nil {
		err = p.server.node.Remove(ctx, req.Server)
	}
	if sheaf.ClassOf(err) == sheaf.NotFound {
		err = nil // an earlier call removed it
	}
	return &wire.LeaveResponse{}, rpc.Status(ctx, err)
}

const (
	// leaveTimeout limits the time to leave: an election and a configuration change.
	leaveTimeout = 15 * time.Second
	// leaveRetryDelay is the delay between attempts.
	leaveRetryDelay = 200 * time.Millisecond
)

// Leave transfers leadership and removes this server from the cluster. The process should then exit. The only
// voter cannot leave (Conflict).
// The last server cannot leave, because the state would be lost.
func (s *Server) Leave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	others := 0
	for _, p := range s.node.Peers() {
		if p.Voter && p.ID != s.config.ID {
			others++
		}
	}
	if others == 0 {
		return sheaf.Conflict.New("this server is the only voter: the state would be lost").
			WithHint("stop it instead: it keeps the state for its next start")
	}
	s.announceLeaving(true)
	for {
		err := s.leaveOnce(ctx)
		if err == nil {
			s.config.Logger.Info("left the cluster")
			return nil
		}
		if wait.Sleep(ctx, leaveRetryDelay) != nil {
			s.announceLeaving(false)
			return sheaf.Unavailable.New("this server could not leave").WithCause(err).
				WithHint("it is still a member: try again when the servers have a leader")
		}
	}
}

// announceLeaving announces in gossip whether this server is leaving, so that the leader does not add it again.
func (s *Server) announceLeaving(leaving bool) {
	if s.config.Gossip != nil {
		s.config.Gossip.Update(func(m *gossip.Member) { m.Leaving = leaving })
	}
}

// leaveOnce transfers leadership, or has the leader remove this server.
func (s *Server) leaveOnce(ctx context.Context) error {
	address, self := s.node.Leader()
	if self {
		if err := s.node.Transfer(ctx, ""); err != nil {
			return err
		}
		address, self = s.node.Leader()
	}
	if self || address == "" {
		return s.node.NotLeader()
	}
	c, err := s.peers.client(address)
	if err != nil {
		return err
	}
	if _, err := c.Leave(ctx, &wire.LeaveRequest{Server: s.config.ID}); err != nil {
		return fmt.Errorf("request removal from the leader at %s: %w", address, err)
	}
	return nil
}
