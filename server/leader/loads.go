package leader

import (
	"maps"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// otherWork is how much a split, merge or reduce adds to a node's load.
	otherWork = 0.25
	// loadsRest is how many times the duration of a count over all live runs its result stays in use. So counting
	// takes at most a tenth of an evaluator's time, however many runs there are.
	loadsRest = 9
)

// loads tracks how busy each node is with the executions of all runs. With few runs, every evaluation counts them
// anew. With many, the count stays in use for a while, and placements since then are added to it.
type loads struct {
	mu     sync.Mutex
	byNode map[uint32]float64 // by node number, as a share of the node's capacity
	until  time.Time          // when the count expires
}

// fill sets the loads of the nodes in list. index maps a node's number to its place in list.
func (l *loads) fill(snap *state.Snapshot, list []scheduler.Node, index map[uint32]int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if began := time.Now(); !began.Before(l.until) {
		l.byNode = countLoads(snap, list, index)
		ended := time.Now()
		l.until = ended.Add(loadsRest * ended.Sub(began))
	}
	for number, i := range index {
		list[i].Load = l.byNode[number]
	}
}

// add adds executions that were placed since the count.
func (l *loads) add(n *state.Node, job *sheaf.Job, e *wire.Executions) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byNode == nil {
		return
	}
	if e.Kind != wire.Kind_KIND_PARTITION {
		l.byNode[n.Number] += otherWork
		return
	}
	placed := 0
	for _, c := range e.Count {
		placed += int(c)
	}
	l.byNode[n.Number] += float64(placed) / float64(slots(&n.Node, job.Task.Resources))
}

// Loads returns the work that is assigned to each node, by node number, as a share of its capacity.
func Loads(snap *state.Snapshot) map[uint32]float64 {
	var list []scheduler.Node
	index := map[uint32]int{}
	for n := range snap.Nodes() {
		index[n.Number] = len(list)
		list = append(list, scheduler.Node{Node: &n.Node})
	}
	return countLoads(snap, list, index)
}

// Refusals returns the reasons why nodes take no work at present.
func (t *Term) Refusals() map[sheaf.NodeID]string {
	t.track.mu.Lock()
	defer t.track.mu.Unlock()
	return maps.Clone(t.track.refuses)
}

// countLoads computes the loads from all live runs.
func countLoads(snap *state.Snapshot, list []scheduler.Node, index map[uint32]int) map[uint32]float64 {
	byNode := make(map[uint32]float64, len(list))
	for r := range snap.LiveRuns() {
		for _, e := range []state.Exec{r.Split, r.Merge, r.Reduce.Exec} {
			if e.Active {
				byNode[e.Node] += otherWork
			}
		}
		if r.Stopping() {
			continue
		}
		for _, c := range r.NodeCounts() {
			if i, ok := index[c.Node]; ok && c.Assigned > 0 {
				byNode[c.Node] += float64(c.Assigned) / float64(slots(list[i].Node, r.Job.Task.Resources))
			}
		}
	}
	return byNode
}

// slots returns how many executions a node runs at once. It is at least 1, since the node has one even if it can run
// none.
func slots(n *sheaf.Node, need sheaf.Resources) int {
	fit, _ := match.Slots(n, need)
	return max(1, fit)
}
