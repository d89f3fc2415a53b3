package placement

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/leader/quota"
	"github.com/sheaf-run/agent/server/multiregion"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Limiter divides the limit of each namespace among its runs, and has the runs evaluated that may place more. An evaluation alone cannot
// do that: the run whose execution has ended would always take its place.
type Limiter struct {
	control.Loop
	evaluator *Evaluator
	retractor *Retractor
	allowed   atomic.Pointer[map[sheaf.RunID]int]  // executions that runs may have assigned in this region
	stalled   atomic.Pointer[map[sheaf.RunID]bool] // runs that commit nothing on an overloaded node
	dividers  map[string]quota.Divider             // by namespace; only Run uses it
}

// NewLimiter returns the limiter of a term.
func NewLimiter(e *Evaluator, retractor *Retractor) *Limiter {
	l := &Limiter{Loop: control.NewLoop(e.Env), evaluator: e, retractor: retractor}
	l.allowed.Store(new(map[sheaf.RunID]int))
	l.stalled.Store(new(map[sheaf.RunID]bool))
	return l
}

// setStalled takes the result of a pass of the Balancer.
func (l *Limiter) setStalled(runs map[sheaf.RunID]bool) {
	if previous := l.stalled.Swap(&runs); len(runs)+len(*previous) > 0 {
		l.Wake()
	}
}

// Run divides the limits after each Wake, in at most a tenth of the time, until ctx is done.
func (l *Limiter) Run(ctx context.Context) error {
	return l.Reconcile(ctx, "cannot divide quotas", func(ctx context.Context) (time.Duration, error) {
		start := time.Now()
		next := l.divide(l.Snapshot(), start)
		return next, wait.Sleep(ctx, loadTTLFactor*time.Since(start))
	})
}

// limited reports whether the executions of a run's present phase count against a limit.
func limited(snap *state.Snapshot, r *state.Run) bool {
	limit := snap.Quota(r.Job.Namespace).Limit
	if len(limit) == 0 || r.Partitions == nil || r.Status == sheaf.RunMerging {
		return false
	}
	_, need := snap.Reserved(r)
	_, resource := limit.Spare(nil, need)
	return resource != ""
}

// byPriority sorts runs of higher priority first, and otherwise keeps their order.
func byPriority(runs []*state.Run) []*state.Run {
	slices.SortStableFunc(runs, func(a, b *state.Run) int { return cmp.Compare(b.Priority(), a.Priority()) })
	return runs
}

// divide returns the time until a reservation starts or ends, or 0.
func (l *Limiter) divide(snap *state.Snapshot, now time.Time) (next time.Duration) {
	byNamespace := map[string][]*state.Run{}
	if len(snap.Quotas()) > 0 {
		for r := range snap.LiveRuns() {
			if limited(snap, r) {
				byNamespace[r.Job.Namespace] = append(byNamespace[r.Job.Namespace], r)
			}
		}
	}
	allowed, dividers, stalled := map[sheaf.RunID]int{}, map[string]quota.Divider{}, *l.stalled.Load()
	space := sync.OnceValue(func() quota.Space { return l.space(snap) })
	var due []*state.Run
	for namespace, runs := range byNamespace {
		limit, used := snap.Quota(namespace).Limit, snap.Used(namespace)
		demands := make([]quota.Demand, len(runs))
		for i, r := range byPriority(runs) {
			assigned, need := snap.Reserved(r)
			demands[i] = quota.Demand{Run: r.ID, Assigned: assigned, Need: need, Weight: r.Priority(), Executions: func() int {
				maximum, _ := limit.Spare(nil, need)
				return assigned + l.placeable(snap, r, maximum-assigned)
			}, Startable: sync.OnceValue(func() int { return l.startable(snap, r, space()) })}
		}
		hasStalled := len(runs) > 1 && slices.ContainsFunc(runs, func(r *state.Run) bool { return stalled[r.ID] })
		divider := l.dividers[namespace]
		parts, change := divider.Divide(limit, demands, hasStalled, now)
		dividers[namespace], next = divider, scheduler.Sooner(next, change)
		wanted := state.Amounts{} // the use if every run had at least its part
		for i, d := range demands {
			wanted.Add(d.Need, max(d.Assigned, parts[i]))
		}
		for i, n := range parts {
			r := runs[i]
			allowed[r.ID] = n
			assigned, need := snap.Reserved(r)
			if spare, _ := limit.Spare(used, need); assigned < n && spare > 0 {
				due = append(due, r)
			} else if assigned > n && exceeds(used, limit) { // the limit was lowered
				l.retractor.Trim(r.ID, assigned-n)
			} else if assigned > n && stalled[r.ID] && exceeds(wanted, limit) && assigned > demands[i].Startable() {
				l.retractor.Trim(r.ID, assigned-max(n, demands[i].Startable()))
			}
		}
	}
	l.dividers = dividers
	l.allowed.Store(&allowed)
	for _, r := range due {
		l.evaluator.Broker.Enqueue(r.ID, weight(r))
	}
	return next
}

func exceeds(used, limit state.Amounts) bool {
	return slices.ContainsFunc(limit.Resources(), func(resource string) bool { return used[resource] > limit[resource] })
}

// space returns what the running executions of all namespaces leave.
func (l *Limiter) space(snap *state.Snapshot) quota.Space {
	var nodes []*sheaf.Node
	for n := range snap.Nodes() {
		nodes = append(nodes, &n.Node)
	}
	var runs []*quota.Run
	for r := range snap.LiveRuns() {
		if r.InFlight() == 0 && !r.Reduce.Active {
			continue
		}
		x := l.evaluator.Preemptor.describe(snap, r)
		if x.Reduce { // clients do not report running reduces
			for node := range x.Queued {
				x.Running = append(x.Running, quota.Execution{Node: node})
			}
		}
		runs = append(runs, x)
	}
	return quota.NewSpace(snap.Quotas(), nodes, runs)
}

// startable returns how many executions of a run are running or could start. Reduces and the work of ops runs always count.
func (l *Limiter) startable(snap *state.Snapshot, r *state.Run, space quota.Space) int {
	if r.Status == sheaf.RunReducing || r.Nodes != nil {
		return sheaf.MaxPartitions
	}
	x := l.evaluator.Preemptor.describe(snap, r)
	x.Slots = func() map[sheaf.NodeID]int {
		job := r.LocalJob()
		nodes := l.evaluator.describeNodes(snap, job, r, l.Clock.NowMs())
		return scheduler.ReservableSlots(scheduler.Request{Job: job, Pin: pinnedNode(snap, r), Nodes: nodes})
	}
	return space.Startable(x)
}

// placeable returns how many more executions of a run the nodes of this region take now, up to limit.
func (l *Limiter) placeable(snap *state.Snapshot, r *state.Run, limit int) (n int) {
	if limit <= 0 {
		return 0
	}
	nowMs := l.Clock.NowMs()
	need := r.Need(nowMs)
	req, _, ok := l.evaluator.request(snap, r, need, nowMs, limit, nil)
	if !ok {
		return 0
	}
	plan := multiregion.Schedule(snap, r, req)
	for _, p := range plan.Placements {
		if !sheaf.IsRegionNode(p.Node) {
			n += max(p.Partitions.Len(), 1)
		}
	}
	return min(n, limit)
}

// headroom returns how many more executions of a run may be placed in this region.
func (l *Limiter) headroom(snap *state.Snapshot, r *state.Run) int {
	if !limited(snap, r) {
		return sheaf.MaxPartitions
	}
	assigned, need := snap.Reserved(r)
	allowed := (*l.allowed.Load())[r.ID] - assigned
	if allowed <= 0 {
		return 0
	}
	spare, _ := snap.Quota(r.Job.Namespace).Limit.Spare(snap.Used(r.Job.Namespace), need)
	return min(allowed, spare)
}

// trimLocal cuts the placements on nodes of this region evenly to limit partitions in all, and reports whether it cut any.
func trimLocal(placements []scheduler.Placement, limit int) (kept []scheduler.Placement, trimmed bool) {
	var local []scheduler.Placement
	for _, p := range placements {
		if sheaf.IsRegionNode(p.Node) {
			kept = append(kept, p)
		} else {
			local = append(local, p)
		}
	}
	slices.SortStableFunc(local, func(a, b scheduler.Placement) int { return cmp.Compare(a.Partitions.Len(), b.Partitions.Len()) })
	for i, p := range local {
		others, all := len(local)-i-1, p.Partitions
		n := min((limit+others)/(others+1), all.Len())
		limit, trimmed, p.Partitions = limit-n, trimmed || n < all.Len(), nil
		for _, x := range all {
			if count := min(n, x.Last-x.First+1); count > 0 {
				p.Partitions, n = p.Partitions.AddRange(x.First, x.First+count-1), n-count
			}
		}
		if len(p.Partitions) > 0 {
			kept = append(kept, p)
		}
	}
	return kept, trimmed
}

// waitReason returns why a run with work to place waits for the quota of its namespace, or "".
func (l *Limiter) waitReason(snap *state.Snapshot, r *state.Run) string {
	if !limited(snap, r) {
		return ""
	}
	namespace, q := r.Job.Namespace, snap.Quota(r.Job.Namespace)
	_, need := snap.Reserved(r)
	used := snap.Used(namespace)
	if n, resource := q.Limit.Spare(nil, need); n == 0 {
		return fmt.Sprintf("it cannot continue until the quota of namespace %q is raised: one execution needs %s, and the limit is %s",
			namespace, need.Describe(resource), q.Limit.Describe(resource))
	}
	switch spare, resource := q.Limit.Spare(used, need); {
	case spare == 0:
		return fmt.Sprintf("it waits for the quota of namespace %q: the limit is %s, one execution needs %s, and its runs have %s "+
			"assigned (running or queued): %s", namespace, q.Limit.Describe(resource), need.Describe(resource), used.Describe(resource),
			describeHolders(snap, namespace, resource))
	case l.headroom(snap, r) == 0 && l.placeable(snap, r, 1) > 0:
		return fmt.Sprintf("it waits for the quota of namespace %q: the rest of the limit of %s goes to other runs first",
			namespace, q.Limit.Describe(resource))
	}
	return ""
}

// describeHolders lists the runs of a namespace that have the most of a resource assigned.
func describeHolders(snap *state.Snapshot, namespace, resource string) string {
	var ids []sheaf.RunID
	held := map[sheaf.RunID]int64{}
	for r := range snap.LiveRuns() {
		if r.Job.Namespace != namespace {
			continue
		}
		if n, need := snap.Reserved(r); n > 0 && need[resource] > 0 {
			ids, held[r.ID] = append(ids, r.ID), int64(n)*need[resource]
		}
	}
	slices.SortStableFunc(ids, func(a, b sheaf.RunID) int { return cmp.Compare(held[b], held[a]) })
	var names []string
	for _, id := range ids[:min(len(ids), maxListed)] {
		names = append(names, fmt.Sprintf("%s (%s)", id, state.Amounts{resource: held[id]}.Describe(resource)))
	}
	if more := len(ids) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return strings.Join(names, ", ")
}
