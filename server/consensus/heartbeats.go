package consensus

import (
	"sync"

	"github.com/hashicorp/raft"
)

// heartbeatGuard is a transport that makes raft's shutdown wait for the heartbeats that it is handling. Raft handles them in the goroutine
// of their connection, and does not wait for that itself. A heartbeat of a new leader stores the term, and raft panics if the log is closed
// by then.
type heartbeatGuard struct {
	*raft.NetworkTransport
	handling sync.RWMutex // each running handler holds the read lock
}

// SetHeartbeatHandler implements raft.Transport.
func (t *heartbeatGuard) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.handling.RLock()
		defer t.handling.RUnlock()
		handle(rpc)
	})
}

// Close waits for the running handlers. Raft calls it at the end of its shutdown, when it already ignores further heartbeats.
func (t *heartbeatGuard) Close() error {
	t.handling.Lock()
	defer t.handling.Unlock()
	return t.NetworkTransport.Close()
}
