package consensus

import (
	"context"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// catchUpTimeout limits the wait of a read for a server that has just started. The commit index follows the leader's first heartbeat
	// within a round trip, and replaying the log takes about a second; see snapshotThreshold.
	catchUpTimeout = 5 * time.Second
	// catchUpPoll is the interval between checks: raft does not report changes of the commit index.
	catchUpPoll = 5 * time.Millisecond
)

// AwaitCatchUp returns once this server has applied everything that was committed when it started. Raft does not store
// the commit index on disk, so only a leader knows it: without one, AwaitCatchUp fails immediately.
func (n *Node) AwaitCatchUp(ctx context.Context) error {
	if n.caughtUp.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	var committed uint64 // the first value seen: under load, the machine may never reach the latest one
	for {
		r := n.raft.Load()
		if r != nil && committed == 0 {
			committed = r.CommitIndex()
		}
		if committed > 0 && n.hasApplied(r, committed) {
			n.caughtUp.Store(true)
			return nil
		}
		if leader, _ := n.Leader(); committed == 0 && leader == "" {
			return sheaf.Unavailable.New(
				"this server has heard from no leader since it started, so it does not know which entries of its log were committed").
				WithHint("start the other servers; if they are permanently lost, see `agent operator raft recover`")
		}
		if wait.Sleep(ctx, catchUpPoll) != nil {
			return sheaf.Unavailable.New("this server is still catching up with the leader").WithHint("try again in a moment")
		}
	}
}

// hasApplied reports whether the machine has applied every command up to index. Raft's own applied index also counts
// entries that are only queued for the machine.
func (n *Node) hasApplied(r *raft.Raft, index uint64) bool {
	snapshot, err := strconv.ParseUint(r.Stats()["last_snapshot_index"], 10, 64)
	if err != nil {
		return false
	}
	for applied := max(n.applied.Load(), snapshot); index > applied; index-- {
		var entry raft.Log
		if n.store.GetLog(index, &entry) != nil || entry.Type == raft.LogCommand {
			return false
		}
	}
	return true
}
