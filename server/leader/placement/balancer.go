package placement

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// stallTimeout is how long a run must have committed nothing on a node before its queue there is moved, and the time between passes.
	stallTimeout = time.Second
	// loadEpsilon absorbs the rounding errors in a sum of loads.
	loadEpsilon = 1e-6
)

// Balancer retracts work that is queued behind the executions of other runs while another node is idle. Nothing says how long those
// will take. Package tail moves work that is queued behind its own run. The Balancer also reports stalled queues to the Limiter.
type Balancer struct {
	control.Loop
	evaluator *Evaluator
	hub       Hub
	stalls    map[nodeQueue]stall // of the last pass
}

// nodeQueue identifies the executions of a run on a node.
type nodeQueue struct {
	run  sheaf.RunID
	node uint32
}

// stall is a time in which a run commits nothing on an overloaded node.
type stall struct {
	committed int
	shared    bool // other runs have work there
	since     time.Time
	due       time.Time // of the next retraction
}

// NewBalancer returns the balancer of a term.
func NewBalancer(e *Evaluator, hub Hub) *Balancer {
	return &Balancer{Loop: control.NewLoop(e.Env), evaluator: e, hub: hub}
}

// Run balances until ctx is done. It sleeps until the next Wake if no overloaded node is shared or has work under a limit.
func (b *Balancer) Run(ctx context.Context) error {
	return b.Reconcile(ctx, "cannot move queued work", func(ctx context.Context) (time.Duration, error) {
		start := time.Now()
		if err := b.balance(ctx, b.Snapshot(), start); err != nil {
			return 0, err
		}
		if len(b.stalls) > 0 {
			b.Wake()
		}
		return 0, wait.Sleep(ctx, max(stallTimeout, loadTTLFactor*time.Since(start)))
	})
}

func (b *Balancer) balance(ctx context.Context, snap *state.Snapshot, now time.Time) error {
	loads, previous := Loads(snap), b.stalls
	b.stalls = map[nodeQueue]stall{}
	var stalled []*state.Run
	holding := map[sheaf.RunID]bool{} // runs whose stalled queues count against a limit
	for r := range snap.LiveRuns() {
		if r.Stopping() || r.Paused() || r.Nodes != nil {
			continue
		}
		due, hasLimit := false, limited(snap, r)
		for _, c := range r.NodeCounts() {
			n := snap.NodeByNumber(c.Node)
			if n == nil || n.Remote != "" || c.Assigned == 0 {
				continue
			}
			shared := loads[c.Node] > float64(c.Assigned)/float64(slotCount(&n.Node, r.Job.Task.Resources))+loadEpsilon
			if loads[c.Node] <= 1+loadEpsilon || !shared && !hasLimit {
				continue
			}
			q := nodeQueue{r.ID, c.Node}
			s, ok := previous[q]
			if !ok || s.committed != int(c.Committed) {
				s = stall{committed: int(c.Committed), since: now, due: now.Add(stallTimeout)}
			}
			s.shared = shared
			b.stalls[q], due = s, due || shared && !now.Before(s.due)
			if hasLimit && now.Sub(s.since) >= stallTimeout {
				holding[r.ID] = true
			}
		}
		if due {
			stalled = append(stalled, r)
		}
	}
	b.evaluator.Limiter.setStalled(holding)
	if len(stalled) == 0 || !hasIdleNode(snap, loads) {
		return nil
	}
	for _, r := range byPriority(stalled) {
		if err := b.move(ctx, snap, r, loads, now); err != nil {
			return err
		}
	}
	return nil
}

func hasIdleNode(snap *state.Snapshot, loads map[uint32]float64) bool {
	for n := range snap.Nodes() {
		if n.Placeable() && loads[n.Number] < 1-loadEpsilon {
			return true
		}
	}
	return false
}

// move retracts as many stalled executions of a run as other nodes would start at once, and adds them to the loads of these nodes.
func (b *Balancer) move(ctx context.Context, snap *state.Snapshot, r *state.Run, loads map[uint32]float64, now time.Time) error {
	running := map[sheaf.NodeID]int{}
	for _, a := range b.evaluator.Tracker.Attempts(r.ID) {
		running[a.Node]++
	}
	var feasible map[sheaf.NodeID]int
	for _, c := range r.NodeCounts() {
		q := nodeQueue{r.ID, c.Node}
		s, ok := b.stalls[q]
		if !ok || !s.shared || now.Before(s.due) {
			continue
		}
		from := snap.NodeByNumber(c.Node)
		queued := int(c.Assigned) - running[from.ID]
		if queued <= 0 {
			continue
		}
		if feasible == nil {
			_, feasible = b.evaluator.FeasibleSlots(snap, r)
		}
		moved := 0
		for id := range feasible {
			if to := snap.Node(id); to != nil && to.Remote == "" {
				slots := float64(slotCount(&to.Node, r.Job.Task.Resources))
				n := max(0, min(queued-moved, int(math.Floor(slots*(1-loads[to.Number]+loadEpsilon)))))
				loads[to.Number] += float64(n) / slots
				moved += n
			}
		}
		if moved == 0 {
			continue
		}
		// The scheduler may choose the same node again, as for an affinity, so each wait is as long as all before it.
		s.due = now.Add(now.Sub(s.since))
		b.stalls[q] = s
		if err := b.hub.Retract(ctx, from.ID, r.ID, moved); err != nil {
			return fmt.Errorf("retract work from node %s: %w", from.ID, err)
		}
	}
	return nil
}
