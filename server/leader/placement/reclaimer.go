package placement

import (
	"context"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// reclaimTimeout is how long partitions may wait in a region while another has room. The report and the retraction take a few
	// seconds more. It is long enough for most images to arrive.
	reclaimTimeout = 15 * time.Second
	// recallTimeout is how long a region waits for its nodes to return queued partitions. The home asks again.
	recallTimeout = time.Second
	recallPoll    = 10 * time.Millisecond
)

// Reclaimer moves partitions that wait in one region to another one with room. At the home it decides that, and in the region it empties
// the queues of the nodes. Call Wake when a region reports partitions that wait.
type Reclaimer struct {
	control.Loop
	evaluator *Evaluator
	hub       Hub
	requests  map[nodeQueue]reclaim // the latest for each queue that is overdue
}

// reclaim is a request to a region.
type reclaim struct {
	waiting int // before it
	sent    time.Time
}

// NewReclaimer returns the reclaimer of a term.
func NewReclaimer(e *Evaluator, hub Hub) *Reclaimer {
	return &Reclaimer{Loop: control.NewLoop(e.Env), evaluator: e, hub: hub}
}

// Run takes work back from regions until ctx is done.
func (c *Reclaimer) Run(ctx context.Context) error {
	return c.Reconcile(ctx, "cannot take work back from a region", func(ctx context.Context) (time.Duration, error) {
		snap, previous := c.Snapshot(), c.requests
		c.requests = map[nodeQueue]reclaim{}
		for r := range snap.LiveRuns() {
			if r.Spread == nil || r.Partitions == nil || r.Stopping() || r.Paused() {
				continue
			}
			for _, n := range snap.Regions() {
				if err := c.check(ctx, snap, r, n, previous[nodeQueue{r.ID, n.Number}]); err != nil {
					return 0, fmt.Errorf("region %s: %w", n.Remote, err)
				}
			}
		}
		return 0, nil
	})
}

// check retracts as many overdue partitions from a region as others would start at once.
func (c *Reclaimer) check(ctx context.Context, snap *state.Snapshot, r *state.Run, region *state.Node, last reclaim) error {
	waiting, since := c.evaluator.Tracker.Waiting(r.ID, region.ID)
	if waiting == 0 || time.Since(since) < reclaimTimeout {
		return nil
	}
	queue := nodeQueue{r.ID, region.Number}
	c.requests[queue] = last
	if hasFailed := waiting >= last.waiting; hasFailed && time.Since(last.sent) < reclaimTimeout { // as for an affinity
		return nil
	}
	movable, fixed := 0, 0
	for i := range r.Partitions.RowsOn(sheaf.PartitionAssigned, region.Number) {
		if r.Spread.PartAt(i).Region == "" {
			movable++
		} else {
			fixed++
		}
	}
	if movable == 0 {
		return nil
	}
	room := c.roomBeside(snap, r, region.ID)
	if room == 0 {
		return nil
	}
	c.requests[queue] = reclaim{waiting, time.Now()}
	return c.hub.Retract(ctx, region.ID, r.ID, min(waiting, room+fixed)) // the region does not know which of them can move
}

// roomBeside returns how many partitions of a run would start at once outside of a region.
func (c *Reclaimer) roomBeside(snap *state.Snapshot, r *state.Run, region sheaf.NodeID) (room int) {
	nodes, feasible := c.evaluator.FeasibleSlots(snap, r)
	for i := range nodes {
		n := &nodes[i]
		if slots, ok := feasible[n.ID]; ok && n.ID != region && r.Excludes(snap.Node(n.ID)) == "" {
			room += n.FreeSlots(slots)
		}
	}
	return room
}

// Recall has the nodes return queued partitions of a share, until so many are pending. Nothing of the share is placed until release is
// called. It is best effort: a node may be silent, or may have started them.
func (c *Reclaimer) Recall(ctx context.Context, run sheaf.RunID, wanted int) (release func()) {
	e := c.evaluator
	e.withheld.Store(run, nil)
	ctx, cancel := context.WithTimeout(ctx, recallTimeout)
	defer cancel()
	missing, queues := c.missing(run, wanted)
	for node, queued := range queues {
		if n := min(queued, missing); n > 0 && c.hub.Retract(ctx, node, run, n) == nil {
			missing -= n
		}
	}
	for {
		if missing, queues := c.missing(run, wanted); missing <= 0 || len(queues) == 0 || wait.Sleep(ctx, recallPoll) != nil {
			break
		}
	}
	return func() {
		e.withheld.Delete(run)
		if r := c.Snapshot().Run(run); r != nil && !r.Status.Terminal() {
			e.Enqueue(r, r.Need(e.Clock.NowMs()))
		}
	}
}

// missing returns how many partitions of a share are not pending yet, and the queues that could provide them.
func (c *Reclaimer) missing(run sheaf.RunID, wanted int) (int, map[sheaf.NodeID]int) {
	snap := c.Snapshot()
	r := snap.Run(run)
	if r == nil || r.Share == nil || r.Partitions == nil {
		return 0, nil
	}
	return wanted - r.Counts().Pending, c.evaluator.queues(snap, r)
}
