package retention

import (
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// tombstones holds the tombstones of deleted runs, with the nodes that have yet to acknowledge each deletion. The zero value is empty.
type tombstones struct {
	mu    sync.Mutex
	order []*deletion // oldest first
	byRun map[sheaf.RunID]*deletion
}

type deletion struct {
	*state.Tombstone
	unacked map[sheaf.NodeID]bool // nil until the nodes are notified
}

// add records a tombstone, unless it is known.
func (t *tombstones) add(x *state.Tombstone) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byRun == nil {
		t.byRun = map[sheaf.RunID]*deletion{}
	}
	if t.byRun[x.Run] == nil {
		d := &deletion{Tombstone: x}
		t.byRun[x.Run] = d
		t.order = append(t.order, d)
	}
}

// takeUnsent returns the deletions of which no node was notified, and marks them as sent.
func (t *tombstones) takeUnsent() []*deletion {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := len(t.order)
	for ; first > 0 && t.order[first-1].unacked == nil; first-- {
		t.order[first-1].unacked = map[sheaf.NodeID]bool{}
	}
	return slices.Clone(t.order[first:])
}

// expectAck records that a node is about to be notified of a deletion.
func (t *tombstones) expectAck(d *deletion, node sheaf.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d.unacked[node] = true
}

func (t *tombstones) ack(node sheaf.NodeID, runs ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, run := range runs {
		if d := t.byRun[sheaf.RunID(run)]; d != nil {
			delete(d.unacked, node)
		}
	}
}

func (t *tombstones) ackAll(node sheaf.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range t.order {
		delete(d.unacked, node)
	}
}

// unacked returns the runs whose deletion a node has not acknowledged.
func (t *tombstones) unacked(node sheaf.NodeID) (runs []sheaf.RunID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range t.order {
		if d.unacked[node] {
			runs = append(runs, d.Run)
		}
	}
	return runs
}

// takeExpired takes up to limit tombstones that are older than ttl and that every node has acknowledged. next is the time until another
// one is that old.
func (t *tombstones) takeExpired(nowMs int64, ttl time.Duration, limit int) (runs []string, next time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var remaining []*deletion
	for i, d := range t.order {
		left := ttl - time.Duration(nowMs-d.DeletedMs)*time.Millisecond
		if left > 0 || len(runs) == limit {
			next = max(left, 0)
			remaining = append(remaining, t.order[i:]...)
			break
		}
		if d.unacked == nil || len(d.unacked) > 0 {
			remaining = append(remaining, d)
			continue
		}
		runs = append(runs, string(d.Run))
		delete(t.byRun, d.Run)
	}
	t.order = remaining
	return runs, next
}
