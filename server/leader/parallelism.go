package leader

import (
	"slices"

	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// room returns how many more executions of a run may be placed. The state machine enforces the limit; this check only
// avoids plans that it would refuse.
func room(snap *state.Snapshot, r *state.Run) int {
	bound := bound(snap, r)
	if bound == 0 {
		return sheaf.MaxPartitions
	}
	return max(0, bound-r.UnderWay())
}

// bound returns how many executions of a run may be under way at once; 0 means no limit.
func bound(snap *state.Snapshot, r *state.Run) int {
	if !r.BoundByNodes() {
		return r.Bound(0)
	}
	var all []*sheaf.Node
	for n := range snap.Nodes() {
		all = append(all, &n.Node)
	}
	return r.Bound(len(match.Of(r.Job).Able(all, snap.Level())))
}

// opsRequest asks for placement of a run's partitions that are each bound to one node. It leaves out all other nodes.
func (t *Term) opsRequest(snap *state.Snapshot, r *state.Run, most int, nowMs int64) scheduler.Request {
	req := scheduler.Request{Job: r.Job, Bound: []sheaf.NodeID{}}
	wanted := map[sheaf.NodeID]bool{}
	for _, x := range r.Ready(nowMs, 0, maxReady) {
		for p := x.First; p <= x.Last; p++ {
			n := snap.NodeByNumber(r.Nodes[p])
			if n == nil || len(req.Bound) == most && n.Placeable() {
				continue
			}
			wanted[n.ID] = true
			if n.Placeable() { // a partition whose node is away must not take the place of another
				req.Ready = req.Ready.Add(p)
				req.Bound = append(req.Bound, n.ID)
			}
		}
	}
	req.Nodes = slices.DeleteFunc(t.nodes(snap, r.Job, r, nowMs), func(n scheduler.Node) bool { return !wanted[n.ID] })
	return req
}
