package server

import (
	"context"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
)

// clockTimeout bounds the request for a server's time. Starts on schedule wait for the responses.
const clockTimeout = time.Second

// peerClocks returns how far the clocks of the other servers that respond are ahead of this server's, and the number of all
// servers.
func (s *Server) peerClocks(ctx context.Context) (ahead []time.Duration, servers int) {
	ctx, cancel := context.WithTimeout(ctx, clockTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, p := range s.node.Peers() {
		if !p.Voter {
			continue
		}
		servers++
		if p.ID == s.config.ID {
			continue
		}
		wg.Go(func() {
			offset, ok := s.peers.clockOffset(ctx, p.Address)
			if !ok {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			ahead = append(ahead, offset)
		})
	}
	wg.Wait()
	return ahead, servers
}

// clockOffset returns how far the clock of the server at an address is ahead of this server's. The response is half the duration
// of the request old, so the error is less than clockTimeout.
func (p *peers) clockOffset(ctx context.Context, address string) (ahead time.Duration, ok bool) {
	c, err := p.client(address)
	if err != nil {
		return 0, false
	}
	start := time.Now()
	got, err := c.Stats(ctx, &wire.StatsRequest{})
	if err != nil || got.WallMs == 0 {
		return 0, false
	}
	return time.UnixMilli(got.WallMs).Sub(start.Add(time.Since(start) / 2)), true
}

// ScheduleProblem returns why no job starts on schedule, or "". Only the leader knows.
func (s *Server) ScheduleProblem() string {
	if t := s.term.Load(); t != nil {
		return t.Skew.Problem()
	}
	return ""
}

// scheduleTime returns the time from which the next start of a schedule is computed, and which a start by request gets.
func (s *Server) scheduleTime(ctx context.Context) time.Time {
	if t := s.term.Load(); t != nil {
		return t.Skew.Now(ctx)
	}
	return time.Now() // the write will name the leader
}
