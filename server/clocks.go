package server

import (
	"context"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/wire"
)

// askClock bounds the question for a server's time. Starts on schedule wait for the answers.
const askClock = time.Second

// clocks returns how far the clocks of the other servers that answer are ahead of this server's, and the number of all
// servers.
func (s *Server) clocks(ctx context.Context) (ahead []time.Duration, servers int) {
	ctx, cancel := context.WithTimeout(ctx, askClock)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, p := range s.node.Peers() {
		if !p.Voter {
			continue
		}
		servers++
		if p.ID == s.config.ID {
			continue
		}
		asking.Go(func() {
			by, ok := s.peers.clock(ctx, p.Address)
			if !ok {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			ahead = append(ahead, by)
		})
	}
	asking.Wait()
	return ahead, servers
}

// clock returns how far the clock of the server at an address is ahead of this server's. The answer is half the duration
// of the request old, so the error is less than askClock.
func (p *peers) clock(ctx context.Context, address string) (ahead time.Duration, ok bool) {
	c, err := p.client(address)
	if err != nil {
		return 0, false
	}
	asked := time.Now()
	got, err := c.Stats(ctx, &wire.StatsRequest{})
	if err != nil || got.WallMs == 0 {
		return 0, false
	}
	return time.UnixMilli(got.WallMs).Sub(asked.Add(time.Since(asked) / 2)), true
}

// StartsWait returns why no job starts on schedule, or "". Only the leader knows.
func (s *Server) StartsWait() string {
	if t := s.term.Load(); t != nil {
		return t.Schedules.Skew.Problem()
	}
	return ""
}

// scheduleTime returns the time from which the next start of a schedule is computed.
func (s *Server) scheduleTime(ctx context.Context) time.Time {
	if t := s.term.Load(); t != nil {
		return t.Schedules.Now(ctx)
	}
	return time.UnixMilli(s.AccessMs()) // the write will name the leader
}
