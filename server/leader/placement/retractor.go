package placement

import (
	"context"
	"sync"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/multiregion"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Hub is the part of the clients' sessions that a Retractor and a Preemptor use.
type Hub interface {
	Retract(ctx context.Context, node sheaf.NodeID, run sheaf.RunID, limit int) error
	Guarantee(node sheaf.NodeID, g *wire.Guarantees)
	Connected(node sheaf.NodeID) bool
}

// Retractor takes back work that has not started: all of a paused run, the excess of other runs over their parallelism or quota, and
// work on nodes that have lost its devices or in regions without a usable node. Retracting more than necessary is harmless, since the
// work is placed again.
type Retractor struct {
	control.Loop
	hub     Hub
	regions *multiregion.Monitor

	mu      sync.Mutex
	pending map[sheaf.RunID]int // with the executions above its quota
}

// NewRetractor returns the retractor of a term.
func NewRetractor(env control.Env, hub Hub, regions *multiregion.Monitor) *Retractor {
	return &Retractor{Loop: control.NewLoop(env), hub: hub, regions: regions, pending: map[sheaf.RunID]int{}}
}

// Check requests a check of a run.
func (t *Retractor) Check(run sheaf.RunID) { t.Trim(run, 0) }

// Trim is like Check, for a run with so many executions above its quota.
func (t *Retractor) Trim(run sheaf.RunID, executions int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pending[run] = max(t.pending[run], executions)
	t.Wake()
}

// Placed checks a run after a plan. If the run was paused, or its parallelism lowered, while the plan was being applied, the first
// check found nothing on the node.
func (t *Retractor) Placed(r *state.Run) {
	if excess(r) > 0 {
		t.Check(r.ID)
	}
}

// CheckAll checks the runs that may have work to retract after a node has connected, perhaps without its devices, or after the previous
// leader stopped before it had retracted the work.
func (t *Retractor) CheckAll() {
	for r := range t.Snapshot().LiveRuns() {
		if excess(r) > 0 || len(r.Job.Task.Resources.Devices) > 0 {
			t.Check(r.ID)
		}
	}
}

// Run retracts work until ctx is done.
func (t *Retractor) Run(ctx context.Context) error {
	for control.Await(ctx, 0, t.Woken(), nil) == nil {
		t.mu.Lock()
		runs := t.pending
		t.pending = map[sheaf.RunID]int{}
		t.mu.Unlock()
		for id, aboveQuota := range runs {
			t.retract(ctx, id, aboveQuota)
		}
	}
	return ctx.Err()
}

func (t *Retractor) retract(ctx context.Context, id sheaf.RunID, aboveQuota int) {
	snap := t.Snapshot()
	r := snap.Run(id)
	if r == nil || r.Status.Terminal() {
		return
	}
	for _, c := range r.NodeCounts() {
		n := snap.NodeByNumber(c.Node)
		if n == nil || c.Assigned == 0 {
			continue
		}
		limit := min(excess(r), int(c.Assigned))
		if n.Remote == "" {
			limit = max(limit, min(aboveQuota, int(c.Assigned)))
		}
		if code, _ := match.CheckDevices(&n.Node, r.Job.Task.Resources.Devices, snap.Level()); code != "" && n.Remote == "" {
			limit = int(c.Assigned)
		}
		if n.Remote != "" && t.regions.Blocked(n.Remote, r) != "" {
			limit = int(c.Assigned)
		}
		if limit <= 0 {
			continue
		}
		if err := t.hub.Retract(ctx, n.ID, id, limit); err != nil && ctx.Err() == nil {
			t.Logger.Warn("cannot retract work", "run", id, "node", n.ID, "error", err)
		}
	}
}

// excess returns how many executions exceed the run's parallelism, which is 0 for a paused run.
func excess(r *state.Run) int {
	if r.Paused() {
		return r.InFlight()
	}
	if limit := r.MaxInFlight(0); limit > 0 && !r.LimitDependsOnNodes() {
		return r.InFlight() - limit
	}
	return 0
}
