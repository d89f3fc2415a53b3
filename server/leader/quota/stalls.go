package quota

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxBlocked is how many runs of a namespace wait for a turn to queue. Any further ones wait until these have started.
const maxBlocked = 16

// Space is what the running executions leave of the nodes and of the guarantees. Queued executions take none.
type Space struct {
	quotas map[string]state.Quota
	nodes  map[sheaf.NodeID]*nodeUse
	used   map[string]state.Amounts // of the guarantees, by namespace
}

// NewSpace returns the space that runs leave.
func NewSpace(quotas map[string]state.Quota, nodes []*sheaf.Node, runs []*Run) Space {
	s := Space{quotas, map[sheaf.NodeID]*nodeUse{}, map[string]state.Amounts{}}
	for _, n := range nodes {
		s.nodes[n.ID] = newNodeUse(n)
	}
	for _, r := range runs {
		if s.used[r.Namespace] == nil {
			s.used[r.Namespace] = state.Amounts{}
		}
		s.used[r.Namespace].Add(guaranteedNeed(r.Resources), len(r.Running))
		for _, x := range r.Running {
			s.nodes[x.Node].add(r, 1)
		}
	}
	return s
}

// Startable returns how many executions of a run are running, or could start on free capacity or by preemption.
func (s Space) Startable(r *Run) int {
	free := 0
	for id, slots := range r.Slots() {
		if u := s.nodes[id]; u != nil {
			free += max(u.spare(r, slots), 0)
		}
	}
	return len(r.Running) + max(free, spareGuarantee(s.quotas[r.Namespace].Guarantee, s.used[r.Namespace], guaranteedNeed(r.Resources)))
}

// Divider divides the limit of one namespace over time. Once a queue of the namespace has stalled, executions that can start come first,
// and only the rest of the limit is for queued ones. What can start does not depend on what is queued, so a retraction does not change
// the result.
//
// Nodes that others keep busy never have space for a run that is not queued there. So blocked runs get turns in which they may queue one
// execution each, at the same growing intervals as reservations.
type Divider struct {
	turn    Turn
	active  bool                 // executions that can start come first
	blocked map[sheaf.RunID]bool // runs that were left out for lack of space, and have not started since
	since   time.Time            // since when there are any
}

// Divide is like [Turn.Divide]. stalled is set if one of the runs has queued executions that make no progress.
func (d *Divider) Divide(limit state.Amounts, runs []Demand, stalled bool, now time.Time) (allowed []int, next time.Duration) {
	d.active = d.active || stalled
	if !d.active {
		return d.turn.Divide(limit, runs, now)
	}
	runs = slices.Clone(runs)
	for i := range runs {
		runs[i].Executions = sync.OnceValue(runs[i].Executions)
	}
	if len(d.blocked) == 0 {
		d.since = now
	}
	queueing, next := reservation(now.Sub(d.since))
	rank := func(i int) int {
		if queueing && d.blocked[runs[i].Run] {
			return 1
		}
		return 0
	}
	order := make([]int, len(runs))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(runs[b].Weight, runs[a].Weight), cmp.Compare(rank(b), rank(a)))
	})
	first := make([]Demand, len(runs))
	for k, i := range order {
		first[k] = runs[i]
		first[k].Executions = func() int { return min(runs[i].Executions(), max(runs[i].Startable(), rank(i))) }
	}
	parts, change := d.turn.Divide(limit, first, now)
	if change > 0 {
		next = min(next, change)
	}
	allowed = make([]int, len(runs))
	for k, i := range order {
		allowed[i] = parts[k]
	}
	divideRest(limit, runs, allowed)

	blocked := map[sheaf.RunID]bool{}
	for i, r := range runs {
		waiting := d.blocked[r.Run]
		if len(blocked) < maxBlocked && (waiting || allowed[i] == 0) && (r.Startable() == 0 || waiting && r.Assigned == 0) &&
			r.Executions() > 0 {
			blocked[r.Run] = true
		}
	}
	d.blocked, d.active = blocked, len(blocked) > 0 || !slices.Equal(allowed, Divide(limit, runs))
	return allowed, next
}

// divideRest adds to allowed what it leaves of the limit.
func divideRest(limit state.Amounts, runs []Demand, allowed []int) {
	left, rest := maps.Clone(limit), slices.Clone(runs)
	for i, r := range runs {
		for resource := range left {
			left[resource] -= r.Need[resource] * int64(allowed[i])
		}
		rest[i].Executions = func() int { return r.Executions() - allowed[i] }
	}
	for i, n := range Divide(left, rest) {
		allowed[i] += n
	}
}
