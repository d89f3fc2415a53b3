package placement

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/leader/quota"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// claimInterval is the time between two passes while a namespace with a guarantee has work. Clients take about as long to report that an
// execution runs.
const claimInterval = 500 * time.Millisecond

// Preemptor gets namespaces their guarantees. It notifies the nodes on which guaranteed executions wait, and these stop borrowed ones.
// Only the results of the stopped executions enter the log, so their checkpoints pass the fence.
type Preemptor struct {
	control.Loop
	evaluator *Evaluator
	hub       Hub
	claims    atomic.Pointer[map[sheaf.RunID]*quota.Run] // of the last pass
}

// NewPreemptor returns the preemptor of a term.
func NewPreemptor(e *Evaluator, hub Hub) *Preemptor {
	p := &Preemptor{Loop: control.NewLoop(e.Env), evaluator: e, hub: hub}
	p.claims.Store(new(map[sheaf.RunID]*quota.Run))
	return p
}

// Run claims guarantees until ctx is done. It sleeps until the next Wake if no namespace with a guarantee has work.
func (p *Preemptor) Run(ctx context.Context) error {
	return p.Reconcile(ctx, "cannot claim guarantees", func(ctx context.Context) (time.Duration, error) {
		start := time.Now()
		active, err := p.claim(ctx, p.Snapshot())
		if active {
			p.Wake()
		}
		if err != nil {
			return 0, err
		}
		return 0, wait.Sleep(ctx, max(claimInterval, loadTTLFactor*time.Since(start)))
	})
}

func (p *Preemptor) claim(ctx context.Context, snap *state.Snapshot) (active bool, err error) {
	claims := map[sheaf.RunID]*quota.Run{}
	var live []*state.Run
	waiting := map[string]bool{} // the namespaces with work that does not run yet
	if len(snap.Quotas()) > 0 {
		for r := range snap.LiveRuns() {
			if len(snap.Quota(r.Job.Namespace).Guarantee) > 0 && r.Need(p.Clock.NowMs()).Ready > 0 {
				waiting[r.Job.Namespace] = true
			}
			if r.InFlight() > 0 || r.Reduce.Active {
				live, active = append(live, r), active || len(snap.Quota(r.Job.Namespace).Guarantee) > 0
			}
		}
	}
	if !active {
		p.claims.Store(&claims)
		return false, nil
	}
	var nodes []*sheaf.Node
	for n := range snap.Nodes() {
		nodes = append(nodes, &n.Node)
	}
	var reduces, runs []*quota.Run // clients do not report running reduces, so these claim first
	for _, r := range byPriority(live) {
		x := p.describe(snap, r)
		x.Continue((*p.claims.Load())[r.ID])
		if x.HasQueued() {
			waiting[x.Namespace] = true
		}
		if x.Reduce {
			reduces = append(reduces, x)
		} else {
			runs = append(runs, x)
		}
	}
	runs = append(reduces, runs...)
	quota.Claim(snap.Quotas(), nodes, runs)

	messages, notified := map[sheaf.NodeID]*wire.Guarantees{}, map[sheaf.NodeID]bool{}
	for _, r := range runs {
		for node, n := range r.Covered {
			if messages[node] == nil {
				messages[node] = &wire.Guarantees{}
			}
			x := &wire.Guarantees_Run{Run: string(r.ID), Executions: uint32(n), KeepSpace: waiting[r.Namespace]}
			if x.KeepSpace {
				notified[node] = true
			}
			if r.Reduce {
				x.Kind = wire.Kind_KIND_REDUCE
			}
			messages[node].Runs = append(messages[node].Runs, x)
		}
		for node := range r.Claimed {
			claims[r.ID], notified[node] = r, true
		}
	}
	p.claims.Store(&claims)
	for node := range notified {
		p.hub.Guarantee(node, messages[node])
	}
	for id, r := range claims {
		if err := p.move(ctx, snap.Run(id), r); err != nil {
			return true, err
		}
	}
	return true, nil
}

// describe describes a run with assigned executions for package quota.
func (p *Preemptor) describe(snap *state.Snapshot, r *state.Run) *quota.Run {
	x := &quota.Run{ID: r.ID, Namespace: r.Job.Namespace, Resources: r.Job.Task.Resources, Queued: map[sheaf.NodeID]int{}}
	x.Reduce = r.Reduce.Active
	if x.Reduce {
		x.Resources, x.Queued[nodeID(snap, r.Reduce.Node)] = r.Job.Reduce.Task.Resources, 1
	} else {
		for _, c := range r.NodeCounts() {
			if n := snap.NodeByNumber(c.Node); c.Assigned > 0 && n != nil && n.Remote == "" {
				x.Queued[n.ID] = int(c.Assigned)
			}
		}
		for _, a := range p.evaluator.Tracker.Attempts(r.ID) {
			n := snap.Node(a.Node)
			if n != nil && n.Remote == "" && snap.Valid(r, wire.Kind_KIND_PARTITION, a.Partition, a.Attempt, n.Number) {
				x.Running = append(x.Running, quota.Execution{Node: a.Node, Since: a.Since})
				if r.Partitions.Row(a.Partition).Attempt == a.Attempt { // not a backup
					x.Queued[a.Node]--
				}
			}
		}
	}
	for node, queued := range x.Queued {
		if n := snap.Node(node); n == nil {
			delete(x.Queued, node)
		} else if !p.hub.Connected(node) { // its work may run unreported, as after an election
			x.Running = append(x.Running, slices.Repeat([]quota.Execution{{Node: node}}, min(queued, slotCount(&n.Node, x.Resources)))...)
			delete(x.Queued, node)
		} else if width, _ := p.evaluator.Tracker.Width(r.ID, node); width > 0 && !x.Reduce { // it would start no more
			x.Queued[node] = min(queued, max(width-(snap.AssignedOn(r, n.Number)-queued), 0))
		}
	}
	x.Slots = func() map[sheaf.NodeID]int {
		job := r.LocalJob()
		req := scheduler.Request{Job: job, Pin: pinnedNode(snap, r)}
		if x.Reduce {
			req.Job, req.Kind = r.Job.Reducing(), scheduler.Reduce
		}
		req.Nodes = p.evaluator.describeNodes(snap, req.Job, r, p.Clock.NowMs())
		if x.Reduce {
			for i := range req.Nodes {
				req.Nodes[i].Slots = 0 // measured for the partitions
			}
		}
		slots := scheduler.ReservableSlots(req)
		maps.DeleteFunc(slots, func(id sheaf.NodeID, _ int) bool {
			return snap.Node(id) == nil || !p.hub.Connected(id) || r.Paused() ||
				x.Queued[id] == 0 && (x.Reduce || r.Nodes != nil) // such work cannot move
		})
		return slots
	}
	return x
}

// move retracts queued work of a run that has claimed nodes where it has too little. The evaluator then places it there.
func (p *Preemptor) move(ctx context.Context, r *state.Run, x *quota.Run) error {
	missing := 0
	for node, n := range x.Claimed {
		missing += max(n-x.Queued[node], 0)
	}
	if missing > 0 {
		p.evaluator.Broker.Enqueue(r.ID, weight(r))
	}
	for node, queued := range x.Queued {
		if n := min(missing, queued-x.Claimed[node]); n > 0 {
			missing -= n
			if err := p.hub.Retract(ctx, node, r.ID, n); err != nil {
				return fmt.Errorf("retract work from node %s: %w", node, err)
			}
		}
	}
	return nil
}

// steer makes the scheduler prefer the nodes to which work of a run has to move, even for retries that failed there.
func (p *Preemptor) steer(run sheaf.RunID, req *scheduler.Request) {
	x := (*p.claims.Load())[run]
	if x == nil {
		return
	}
	for i := range req.Nodes {
		if n := &req.Nodes[i]; x.Claimed[n.ID] > x.Queued[n.ID] {
			n.Claimed, req.Retries = true, nil
		}
	}
}
