package session

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
)

// The kernel of a frozen leader keeps its connections open, and gRPC's keepalive takes longer than the lease that the next leader grants.
// So the session asks the servers whether a silent leader was replaced. It never leaves a leader that is merely slow.

const (
	// probeTimeout limits the wait for one server, which may be the frozen one.
	probeTimeout = 2 * time.Second
	// probeInterval is the delay between questions to one server.
	probeInterval = 500 * time.Millisecond
)

// replacedError is why a stream ends when a server knows a newer leader.
type replacedError struct {
	witness string // the address of that server
}

func (e *replacedError) Error() string {
	return fmt.Sprintf("the leader is silent, and %s knows a newer one", e.witness)
}

// watchSilence returns an error once the leader of welcome has stopped granting leases and was replaced, or nil when ctx is done.
func (s *Session) watchSilence(ctx context.Context, welcome *wire.Welcome, leases <-chan struct{}) error {
	// A heartbeat is sent after a third of the lease, and may be unanswered for another third.
	limit := 2 * time.Duration(welcome.GetLeaseMs()) * time.Millisecond / 3
	for limit > 0 && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-leases:
		case <-time.After(limit):
			if witness := s.findWitness(ctx, welcome.GetTerm(), leases); witness != "" {
				return &replacedError{witness}
			}
		}
	}
	return nil
}

// findWitness returns a server that knows a leader after term. It returns "" if a lease arrives first, or ctx is done.
func (s *Session) findWitness(ctx context.Context, term uint64, leases <-chan struct{}) string {
	ctx, cancel := context.WithCancel(ctx)
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	servers := s.cfg.Servers()
	witnesses := make(chan string, len(servers))
	for _, address := range servers {
		probes.Go(func() {
			for s.leaderTerm(ctx, address) <= term {
				if wait.Sleep(ctx, wait.Jitter(probeInterval)) != nil {
					return
				}
			}
			witnesses <- address
		})
	}
	select {
	case witness := <-witnesses:
		return witness
	case <-leases:
	case <-ctx.Done():
	}
	return ""
}

// leaderTerm asks a server for the term of its leader, and returns 0 without a response. Each call connects again, because a follower
// forwards the whole connection of a transient client to the leader of that moment.
func (s *Session) leaderTerm(ctx context.Context, address string) uint64 {
	conn, err := s.cfg.Dial(address)
	if err != nil {
		return 0
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	resp, _ := wire.NewServersClient(conn).LeaderTerm(ctx, &wire.LeaderTermRequest{})
	return resp.GetTerm()
}
