package placement

import (
	"cmp"
	"context"
	"fmt"
	"slices"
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
	allowed   atomic.Pointer[map[sheaf.RunID]int] // executions that runs may have assigned in this region
	turns     map[string]quota.Turn               // by namespace; only Run uses it
}

// NewLimiter returns the limiter of a term.
func NewLimiter(e *Evaluator, retractor *Retractor) *Limiter {
	l := &Limiter{Loop: control.NewLoop(e.Env), evaluator: e, retractor: retractor}
	l.allowed.Store(new(map[sheaf.RunID]int))
	return l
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
	allowed, turns := map[sheaf.RunID]int{}, map[string]quota.Turn{}
	var due []*state.Run
	for namespace, runs := range byNamespace {
		limit, used := snap.Quota(namespace).Limit, snap.Used(namespace)
		demands := make([]quota.Demand, len(runs))
		for i, r := range byPriority(runs) {
			assigned, need := snap.Reserved(r)
			demands[i] = quota.Demand{Run: r.ID, Assigned: assigned, Need: need, Weight: r.Priority(), Executions: func() int {
				maximum, _ := limit.Spare(nil, need)
				return assigned + l.placeable(snap, r, maximum-assigned)
			}}
		}
		exceeded := slices.ContainsFunc(limit.Resources(), func(resource string) bool { return used[resource] > limit[resource] })
		turn := l.turns[namespace]
		parts, change := turn.Divide(limit, demands, now)
		turns[namespace], next = turn, scheduler.Sooner(next, change)
		for i, n := range parts {
			r := runs[i]
			allowed[r.ID] = n
			assigned, need := snap.Reserved(r)
			if spare, _ := limit.Spare(used, need); assigned < n && spare > 0 {
				due = append(due, r)
			} else if assigned > n && exceeded { // the limit was lowered
				l.retractor.Trim(r.ID, assigned-n)
			}
		}
	}
	l.turns = turns
	l.allowed.Store(&allowed)
	for _, r := range due {
		l.evaluator.Broker.Enqueue(r.ID, weight(r))
	}
	return next
}

// placeable returns how many more executions of a run the nodes of this region take now, up to limit.
func (l *Limiter) placeable(snap *state.Snapshot, r *state.Run, limit int) (n int) {
	if limit <= 0 {
		return 0
	}
	nowMs := l.Clock.NowMs()
	need := r.Need(nowMs)
	req, _, ok := l.evaluator.request(snap, r, need, nowMs, limit)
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
		return fmt.Sprintf("it waits for the quota of namespace %q: the limit is %s, its runs use %s, and one execution needs %s",
			namespace, q.Limit.Describe(resource), used.Describe(resource), need.Describe(resource))
	case l.headroom(snap, r) == 0 && l.placeable(snap, r, 1) > 0:
		return fmt.Sprintf("it waits for the quota of namespace %q: the rest of the limit of %s goes to other runs first",
			namespace, q.Limit.Describe(resource))
	}
	return ""
}
