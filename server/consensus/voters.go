package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// guardedRaft gives votes only to servers that are in the configuration. Raft's own AddVoter also adds a server, and autopilot calls it
// from a view that is a second old. A server that was removed in that second would return, and count towards the quorum.
type guardedRaft struct {
	*raft.Raft
	node *Node
}

// AddVoter promotes a server, or updates its address. It does nothing if the server was removed.
func (g guardedRaft) AddVoter(id raft.ServerID, address raft.ServerAddress, prevIndex uint64, _ time.Duration) raft.IndexFuture {
	g.node.removal.Lock()
	defer g.node.removal.Unlock()
	if peerAddress(g.node.Peers(), string(id)) == "" {
		return noChange{}
	}
	return g.Raft.AddVoter(id, address, prevIndex, changeTimeout) // raft applies changes in the order of these calls
}

// noChange is the result of a change that is no longer needed.
type noChange struct{}

func (noChange) Error() error  { return nil }
func (noChange) Index() uint64 { return 0 }
