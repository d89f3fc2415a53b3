package consensus

import (
	"testing"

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
