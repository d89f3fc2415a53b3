package placement

import (
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/leader/tracker"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// phaseLoad is how much a split, merge or reduce adds to a node's load.
	phaseLoad = 0.25
	// loadTTLFactor is how long computed loads are cached, as a multiple of the time that computing them took. So that takes at most a
	// tenth of an evaluator's time, however many runs there are.
	loadTTLFactor = 9
)

// loadCache tracks how busy each node is with the executions of all runs. With few runs, every evaluation recomputes the loads. With
// many, they are cached for a while, and later placements are added to them.
type loadCache struct {
	mu      sync.Mutex
	byNode  map[uint32]float64 // see Loads
	busy    map[uint32]float64 // see widthLoads
	expires time.Time
}

// fill sets the loads of nodes. index maps a node's number to its index in nodes.
func (c *loadCache) fill(snap *state.Snapshot, t *tracker.Tracker, nodes []scheduler.Node, index map[uint32]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if start := time.Now(); !start.Before(c.expires) {
		c.byNode, c.busy = Loads(snap), widthLoads(snap, t)
		c.expires = time.Now().Add(loadTTLFactor * time.Since(start))
	}
	for number, i := range index {
		nodes[i].Load, nodes[i].Busy = c.byNode[number], c.busy[number]
	}
}

// AddLoad adds executions that were just placed to the cached load of their node.
func (e *Evaluator) AddLoad(n *state.Node, job *sheaf.Job, placed *wire.Executions) {
	c := &e.loads
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byNode == nil {
		return
	}
	if placed.Kind != wire.Kind_KIND_PARTITION {
		c.byNode[n.Number] += phaseLoad
		return
	}
	var total uint32
	for _, count := range placed.Count {
		total += count
	}
	c.byNode[n.Number] += float64(total) / float64(slotCount(&n.Node, job.Task.Resources))
	c.busy[n.Number] += float64(total) / float64(max(scheduler.InitialSlots(&n.Node, &job.Task), 1))
}

// Loads returns the work that is assigned to each node, by node number, as a fraction of what it can reserve.
func Loads(snap *state.Snapshot) map[uint32]float64 {
	return loadsBy(snap, func(r *state.Run, n *sheaf.Node) int { return slotCount(n, r.Job.Task.Resources) })
}

// widthLoads is [Loads] as a fraction of what each node runs concurrently. Tasks that compute fill its cores long before its reservations.
func widthLoads(snap *state.Snapshot, t *tracker.Tracker) map[uint32]float64 {
	return loadsBy(snap, func(r *state.Run, n *sheaf.Node) int {
		if len(r.Job.Task.Resources.Unstated) > 0 {
			if slots, _ := t.Width(r.ID, n.ID); slots > 0 {
				return slots
			}
		}
		return max(scheduler.InitialSlots(n, &r.Job.Task), 1)
	})
}

func loadsBy(snap *state.Snapshot, slots func(*state.Run, *sheaf.Node) int) map[uint32]float64 {
	nodes := map[uint32]*sheaf.Node{}
	for n := range snap.Nodes() {
		nodes[n.Number] = &n.Node
	}
	loads := make(map[uint32]float64, len(nodes))
	for r := range snap.LiveRuns() {
		for _, phase := range []state.Exec{r.Split, r.Merge, r.Reduce.Exec} {
			if phase.Active {
				loads[phase.Node] += phaseLoad
			}
		}
		if r.Stopping() {
			continue
		}
		for _, c := range r.NodeCounts() {
			if n := nodes[c.Node]; n != nil && c.Assigned > 0 {
				loads[c.Node] += float64(c.Assigned) / float64(slots(r, n))
			}
		}
	}
	return loads
}

// Bottlenecks returns the resource that causes most of each node's load, by node number. A run counts for the one that limits its slots.
func Bottlenecks(snap *state.Snapshot) map[uint32]string {
	type use struct {
		node     uint32
		resource string
	}
	loads, bottlenecks := map[use]float64{}, map[uint32]string{}
	for r := range snap.LiveRuns() {
		for _, c := range r.NodeCounts() {
			n := snap.NodeByNumber(c.Node)
			if n == nil || c.Assigned == 0 || r.Stopping() {
				continue
			}
			slots, resource := match.Slots(&n.Node, r.Job.Task.Resources)
			key := use{c.Node, resource}
			loads[key] += float64(c.Assigned) / float64(slots)
			if loads[key] > loads[use{c.Node, bottlenecks[c.Node]}] {
				bottlenecks[c.Node] = resource
			}
		}
	}
	return bottlenecks
}
