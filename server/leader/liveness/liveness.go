// Package liveness decides when the leader declares a node lost. It tracks the leases that this leader granted, on a
// monotonic clock. Only an expired lease makes a node lost, never gossip; a broken connection shortens only the lease of a transient node.
// The loss is a log entry, so results that the node committed before it count.
package liveness

import (
	"context"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// The defaults.
const (
	// Lease is how long a node may start new work after its last contact with the leader.
	Lease = 9 * time.Second
	// Grace is added to the lease before a node is declared lost. It allows for a slow clock on the node and for the
	// delay of its last message. Lease and grace together stay below the 15 s within which lost work runs again.
	Grace = 3 * time.Second
	// ReturnTimeout is how long a transient node may take to connect again: enough for a server that forwards it to fail.
	ReturnTimeout = 3 * time.Second
)

// Table records until when each node counts as alive. It has no clock of its own.
type Table struct {
	period time.Duration // lease and grace together
	expiry map[sheaf.NodeID]time.Time
}

// NewTable returns the table of a new term. Every known node gets one full period, because the previous leader may
// have heard from it just now.
func NewTable(nodes []sheaf.NodeID, period time.Duration, now time.Time) *Table {
	t := &Table{period: period, expiry: map[sheaf.NodeID]time.Time{}}
	for _, n := range nodes {
		t.Renew(n, now)
	}
	return t
}

// Renew grants a node a full lease.
func (t *Table) Renew(node sheaf.NodeID, now time.Time) { t.expiry[node] = now.Add(t.period) }

// Shorten ends a node's period at the given time, unless it ends earlier.
func (t *Table) Shorten(node sheaf.NodeID, end time.Time) {
	if expiry, ok := t.expiry[node]; ok && end.Before(expiry) {
		t.expiry[node] = end
	}
}

// Remove forgets a node that is down or gone.
func (t *Table) Remove(node sheaf.NodeID) { delete(t.expiry, node) }

// Expired returns the nodes whose period has ended, and the time of the next check (zero means none). The nodes stay
// in the table until they are removed or renewed.
func (t *Table) Expired(now time.Time) (lost []sheaf.NodeID, next time.Time) {
	for n, expiry := range t.expiry {
		if !expiry.After(now) {
			lost = append(lost, n)
		} else if next.IsZero() || expiry.Before(next) {
			next = expiry
		}
	}
	return lost, next
}

// retryDelay is the wait after a loss that could not be written to the log.
const retryDelay = time.Second

// LeaseTimer is a Table with a lock and a clock. It lives for one term.
type LeaseTimer struct {
	mu    sync.Mutex
	table *Table
	added chan struct{} // of size 1: the next expiry may be earlier than Run expects
}

// NewLeaseTimer returns a LeaseTimer that grants each node one full period, lease and grace, from now.
func NewLeaseTimer(nodes []sheaf.NodeID, period time.Duration) *LeaseTimer {
	return &LeaseTimer{table: NewTable(nodes, period, time.Now()), added: make(chan struct{}, 1)}
}

// Renew grants a node a full lease from t, which must be before the leader last confirmed its leadership.
func (w *LeaseTimer) Renew(node sheaf.NodeID, t time.Time) {
	w.mu.Lock()
	first := len(w.table.expiry) == 0
	w.table.Renew(node, t)
	w.mu.Unlock()
	if first {
		wait.Notify(w.added)
	}
}

// Shorten is [Table.Shorten].
func (w *LeaseTimer) Shorten(node sheaf.NodeID, end time.Time) {
	w.mu.Lock()
	w.table.Shorten(node, end)
	w.mu.Unlock()
	wait.Notify(w.added)
}

// Run calls lost for each expired node, until ctx ends. If lost fails, it retries, unless the node has renewed its
// lease.
func (w *LeaseTimer) Run(ctx context.Context, lost func(context.Context, sheaf.NodeID) error) error {
	for {
		w.mu.Lock()
		expired, next := w.table.Expired(time.Now())
		w.mu.Unlock()
		for _, n := range expired {
			if err := lost(ctx, n); err != nil {
				if ctx.Err() != nil {
					return ctx.Err()
				}
				next = time.Now().Add(retryDelay)
				continue
			}
			w.mu.Lock()
			if t, ok := w.table.expiry[n]; ok && !t.After(time.Now()) {
				w.table.Remove(n)
			}
			w.mu.Unlock()
		}
		if len(expired) > 0 && next.IsZero() {
			continue
		}
		var timer <-chan time.Time
		if !next.IsZero() {
			timer = time.After(time.Until(next))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timer:
		case <-w.added:
		}
	}
}
