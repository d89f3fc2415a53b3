package execution

import (
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Bounds of staging ahead. The directories of a waiting partition are in no account, so they are few and small.
const (
	// briefTask is the duration below which the time between two tasks matters.
	briefTask   = 100 * time.Millisecond
	mostStaged  = 8        // partitions of a run, and at most one for each of its executions
	smallStaged = 16 << 20 // bytes of a shard
)

// Ahead is a waiting partition whose inputs are fetched, or whose directories are made, before it begins. It can still be
// taken back.
type Ahead struct {
	Run                *Run
	Partition, Attempt uint32
	Shard              *sheaf.Shard
	Stop               func() // ends or undoes the work; set by the caller
	Data               any    // belongs to the caller
}

// FetchAhead limits the bytes that are fetched or staged for waiting partitions. Without a call, nothing is done for them.
func (c *Core) FetchAhead(most int64) { c.mostAhead = most }

// workAhead requests the inputs or the directories of the partitions that begin next, as far as the limits allow.
func (c *Core) workAhead() {
	for _, r := range c.active {
		switch {
		case r.Remote:
			c.fx.Ahead = c.takeAhead(c.fx.Ahead, r, len(r.window), c.mostAhead)
		case r.Local && r.brief && r.gate == gateOpen && len(r.live) > 0:
			c.fx.StageAhead = c.takeAhead(c.fx.StageAhead, r, min(len(r.live), c.Slots(r), mostStaged), smallStaged)
		}
	}
}

// takeAhead appends those of the next n partitions of a run that are not ahead yet. It stops at a shard of more than
// largest bytes.
func (c *Core) takeAhead(list []*Ahead, r *Run, n int, largest int64) []*Ahead {
	for i := range min(n, len(r.window)) {
		w := &r.window[i]
		if w.ahead != nil {
			continue
		}
		if w.shard == nil || w.bytes > largest || c.ahead+w.bytes > c.mostAhead {
			break
		}
		w.ahead = &Ahead{Run: r, Partition: w.partition, Attempt: w.attempt, Shard: w.shard}
		c.ahead += w.bytes
		list = append(list, w.ahead)
	}
	return list
}

// left accounts for a partition that has left its window without beginning. Nobody needs its inputs now.
func (c *Core) left(w candidate) {
	if w.ahead != nil {
		c.ahead -= w.bytes
		c.fx.Leave = append(c.fx.Leave, w.ahead)
	}
}
