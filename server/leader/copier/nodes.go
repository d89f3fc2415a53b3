package copier

import (
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// tableMs is how long the conditions of nodes are used without an event.
	tableMs = 1000
	// connectTimeoutMs is how long a run waits for a ready node that is not usable yet: longer than an election, or than a dead one
	// counts as ready.
	connectTimeoutMs = 30_000
)

// role is what a node is worth as a holder.
type role uint8

const (
	gone    role = iota // unknown, removed, or down for long
	away                // down, and may be back soon
	leaving             // ready, and gives up its copies
	good
	foreign // a region, or a transient client
)

// node is a node with its condition as a target.
type node struct {
	*state.Node
	role     role
	isUsable bool
	obstacle obstacle // why it is not usable; zero while that may pass
	sinceMs  int64    // since when it is ready and not usable
}

// obstacle is the reason why a copy cannot be made at present.
type obstacle struct{ code, text string }

// nodeTable has the nodes as of some moment.
type nodeTable struct {
	byNumber   map[uint32]*node
	lasting    []*node // by ID
	isDraining bool
	untilMs    int64
}

// refreshNodes updates the table if it is stale. If the role of a holder has changed, any run may need work.
func (c *Core) refreshNodes(snap *state.Snapshot, nowMs int64) {
	old := c.nodes
	if nowMs < old.untilMs {
		return
	}
	t := nodeTable{byNumber: map[uint32]*node{}, untilMs: nowMs + tableMs}
	for _, n := range slices.Concat(slices.Collect(snap.Nodes()), snap.Regions()) {
		x := &node{Node: n, role: foreign}
		t.byNumber[n.Number] = x
		if n.IsLasting() {
			c.describe(snap, x, old.byNumber[n.Number], nowMs)
			t.lasting, t.isDraining = append(t.lasting, x), t.isDraining || x.role == leaving
		}
	}
	c.nodes = t
	c.forgetNodes(snap)
	isSame := func(a, b *node) bool { return a.Number == b.Number && a.role == b.role }
	if !slices.EqualFunc(t.lasting, old.lasting, isSame) {
		c.backlog.isStale = true
		for r := range snap.LiveRuns() {
			c.active[r.ID] = true
		}
	}
}

// describe sets the role and the condition of a lasting node. before is its earlier entry, or nil.
func (c *Core) describe(snap *state.Snapshot, n, before *node, nowMs int64) {
	switch {
	case snap.IsRemoved(n.Node):
		n.role, n.obstacle = gone, obstacle{sheaf.CopyNoClient, n.Name + " was removed"}
	case n.Status != sheaf.NodeReady:
		n.role, n.obstacle = gone, obstacle{sheaf.CopyDown, n.Name + " is down"}
		if nowMs < n.LostMs+c.graceMs {
			n.role = away
		}
	case n.Drain != nil:
		n.role, n.obstacle = leaving, obstacle{sheaf.CopyNoClient, n.Name + " is drained"}
	case !n.Eligible:
		n.role, n.obstacle = good, obstacle{sheaf.CopyNoClient, n.Name + " is ineligible"}
	default:
		var problem string
		n.role = good
		if n.isUsable, problem = c.cluster.Condition(n.Node); n.isUsable {
			return
		}
		if n.sinceMs = nowMs; before != nil && before.sinceMs > 0 {
			n.sinceMs = before.sinceMs
		}
		if problem == "" && nowMs-n.sinceMs >= connectTimeoutMs {
			problem = "is not connected"
		}
		if problem != "" {
			n.obstacle = obstacle{sheaf.CopyUnreachable, n.Name + " " + problem}
		}
	}
}

// role returns what a node, which may be 0, is worth to a run.
func (c *Core) role(r *state.Run, number uint32) role {
	n := c.nodes.byNumber[number]
	switch {
	case n == nil:
		return gone
	case n.role == good && c.pressure[n.ID].givesUp(r.ID):
		return leaving
	}
	return n.role
}

// task is the copy that all outputs of a run with the same holders need.
type task struct {
	source uint32
	other  uint32 // the second holder, or 0
	// isMove says that the source is leaving. With drops, the new holder replaces it.
	isMove, drops bool
	isCheckpoint  bool
}

// judge returns the task for outputs with some holders, if they need one and have a holder that is up. With isAwaited, one that is down is
// replaced at once.
func (c *Core) judge(r *state.Run, h table.Holders, keepsTwo, isAwaited bool) (t task, ok bool) {
	first, second := c.role(r, h.Node), c.role(r, h.Copy)
	switch {
	case first != good && first != leaving:
		return t, false
	case first == leaving:
		return task{source: h.Node, other: h.Copy, isMove: true, drops: !keepsTwo || second >= leaving}, true
	case second == leaving:
		return task{source: h.Copy, other: h.Node, isMove: true, drops: true}, true
	}
	return task{source: h.Node, other: h.Copy}, keepsTwo && (second == gone || second == away && isAwaited)
}
