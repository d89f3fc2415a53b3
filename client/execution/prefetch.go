package execution

import (
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits of staging ahead. The directories of a waiting partition have no reservation, so they are few and small.
const (
	// briefTask is the duration below which the time between two tasks matters.
	briefTask           = 100 * time.Millisecond
	maxStagedAhead      = 8        // partitions of a run, and at most one for each of its executions
	maxStagedAheadBytes = 16 << 20 // bytes of a shard
)

// Prefetch is a waiting partition whose inputs are fetched, or whose directories are created, before it begins. It can still be retracted.
type Prefetch struct {
	Run                *Run
	Partition, Attempt uint32
	Shard              *sheaf.Shard
	Stop               func() // cancels or undoes the work; set by the caller
	Data               any    // belongs to the caller
}

// SetPrefetchLimit limits the bytes that are fetched or staged for waiting partitions. Without a call, nothing is done for them.
func (c *Core) SetPrefetchLimit(limit int64) { c.maxPrefetchBytes = limit }

// prefetch requests the inputs or the directories of the partitions that begin next, as far as the limits allow.
func (c *Core) prefetch() {
	for _, r := range c.active {
		switch {
		case r.Remote:
			c.fx.Prefetch = c.appendPrefetches(c.fx.Prefetch, r, len(r.window), c.maxPrefetchBytes)
		case r.Local && r.brief && r.gate == gateOpen && len(r.live) > 0:
			c.fx.StageAhead = c.appendPrefetches(c.fx.StageAhead, r, min(len(r.live), c.Slots(r), maxStagedAhead), maxStagedAheadBytes)
		}
	}
}

// appendPrefetches appends those of the next n partitions of a run that have no prefetch yet. It stops at a shard of more than
// largest bytes.
func (c *Core) appendPrefetches(list []*Prefetch, r *Run, n int, largest int64) []*Prefetch {
	for i := range min(n, len(r.window)) {
		w := &r.window[i]
		if w.prefetch != nil {
			continue
		}
		if w.shard == nil || w.bytes > largest || c.prefetchBytes+w.bytes > c.maxPrefetchBytes {
			break
		}
		w.prefetch = &Prefetch{Run: r, Partition: w.partition, Attempt: w.attempt, Shard: w.shard}
		c.prefetchBytes += w.bytes
		list = append(list, w.prefetch)
	}
	return list
}

// cancelPrefetch accounts for a partition that has left its window without beginning. Nobody needs its inputs now.
func (c *Core) cancelPrefetch(w candidate) {
	if w.prefetch != nil {
		c.prefetchBytes -= w.bytes
		c.fx.CancelPrefetch = append(c.fx.CancelPrefetch, w.prefetch)
	}
}
