package consensus

import "github.com/hashicorp/raft"

// campaignTransport makes raft start an election immediately: the first RPC that it delivers is a TimeoutNow. A sole
// voter uses it to lead without waiting for a heartbeat timeout.
type campaignTransport struct {
	*voteFilter
	rpcs chan raft.RPC
}

// Consumer implements raft.Transport.
func (t *campaignTransport) Consumer() <-chan raft.RPC { return t.rpcs }

// forward delivers the TimeoutNow, and then the RPCs of other servers, until done is closed.
func (t *campaignTransport) forward(done <-chan struct{}) {
	rpc := raft.RPC{
		Command:  &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}},
		RespChan: make(chan raft.RPCResponse, 1),
	}
	for {
		select {
		case t.rpcs <- rpc:
		case <-done:
			return
		}
		select {
		case rpc = <-t.voteFilter.Consumer():
		case <-done:
			return
		}
	}
}
