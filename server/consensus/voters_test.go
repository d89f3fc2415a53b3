package consensus_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/sheaf"
)

// TestRemovedServerIsNotPromoted: a server is removed after autopilot has found it healthy, and before it gets its vote.
func TestRemovedServerIsNotPromoted(t *testing.T) {
	t.Parallel()
	joiner := start(t, options{id: "two", dir: t.TempDir(), awaitJoin: true})
	var (
		leader  *member
		remove  sync.Once
		removed atomic.Bool
	)
	started, steps := make(chan struct{}), make(chan struct{}, 100)
	leader = start(t, options{dir: t.TempDir(), configure: func(c *consensus.Config) {
		c.Stats = func(context.Context, string) (consensus.Stats, error) { return joiner.Stats(), nil }
		c.Members = func() ([]consensus.Member, <-chan struct{}) {
			if removed.Load() {
				<-t.Context().Done() // autopilot keeps its old view
			}
			return []consensus.Member{{ID: joiner.id, Address: joiner.address, Cluster: c.Identity.Cluster}}, nil
		}
		c.Autopilot = func() sheaf.Autopilot { // each step of autopilot begins here
			<-started
			if servers, _, _ := leader.Health(); len(servers) == 2 && servers[1].Healthy {
				remove.Do(func() {
					removed.Store(true)
					if err := leader.Remove(t.Context(), joiner.id); err != nil {
						t.Error(err)
					}
				})
				steps <- struct{}{}
			}
			return sheaf.Autopilot{LastContactThreshold: sheaf.Duration(time.Minute), MaxTrailingLogs: 100}
		}
	}})
	close(started)
	for range 4 { // the last update of the view, the promotion, and the steps after it
		select {
		case <-steps:
		case <-time.After(time.Minute):
			t.Fatal("autopilot does not find the new server healthy")
		}
	}
	if peers := leader.Peers(); len(peers) != 1 {
		t.Errorf("got servers %+v, want only the leader", peers)
	}
}
