package consensus

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"
)

// TestOnlyFailedServersAreRemoved: a server that gossip has just lost has an unknown state, and stays.
func TestOnlyFailedServersAreRemoved(t *testing.T) {
	servers := func() []*autopilot.Server {
		return []*autopilot.Server{{ID: "restarts", NodeStatus: autopilot.NodeUnknown}, {ID: "gone", NodeStatus: autopilot.NodeFailed}}
	}
	got := new(failedOnlyPromoter).FilterFailedServerRemovals(nil, nil,
		&autopilot.FailedServers{FailedVoters: servers(), FailedNonVoters: servers()})
	for _, list := range [][]*autopilot.Server{got.FailedVoters, got.FailedNonVoters} {
		if len(list) != 1 || list[0].ID != "gone" {
			t.Errorf("got %+v, want only the failed server removed", list)
		}
	}
}

// stuckRaft never finishes a removal before the test ends.
type stuckRaft struct {
	raft.IndexFuture
	calls atomic.Int32
	end   <-chan struct{}
}

func (r *stuckRaft) RemoveServer(raft.ServerID, uint64, time.Duration) raft.IndexFuture {
	r.calls.Add(1)
	return r
}

func (r *stuckRaft) Error() error {
	<-r.end
	return nil
}

// TestRemovalDoesNotWaitForRaft: autopilot checks no server's health meanwhile.
func TestRemovalDoesNotWaitForRaft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck := &stuckRaft{end: t.Context().Done()}
		d := &autopilotDelegate{node: &Node{config: Config{Logger: slog.New(slog.DiscardHandler)}}, raft: stuck}
		var returned atomic.Int32
		for range 2 {
			go func() {
				d.RemoveFailedServer(&autopilot.Server{ID: "gone"})
				returned.Add(1)
			}()
		}
		synctest.Wait()
		if returned.Load() != 2 || stuck.calls.Load() != 1 {
			t.Errorf("got %d calls that returned and %d removals, want 2 and 1", returned.Load(), stuck.calls.Load())
		}
	})
}
