package chain

import (
	"cmp"
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Status returns the slices of a job that have values, the newest last, and the results that wait for a run.
func (e Env) Status(x *state.Standing) (list []sheaf.Slice, unread []sheaf.RunID) {
	p, isListed := e.newPlanner(x), map[sheaf.RunID]bool{}
	for _, s := range p.job.ownSlices(append(p.job.allSlices(), p.job.unfinishedAbove()...)) {
		r := p.row(p.job, s, p.offerInStep)
		if s.HasValues() {
			list = append(list, p.describe(r))
		}
		if !r.wantsNewer() {
			continue
		}
		for _, up := range p.job.edges {
			src := p.job.source(up, s)
			isRead := !src.exists() || src.Good.Run == r.Last.Origin[up.name].Run || src.isLookup && r.hasNews
			if !isRead && r.isFresh(up, &src.Good) && !isListed[src.Good.Run] {
				isListed[src.Good.Run], unread = true, append(unread, src.Good.Run)
			}
		}
	}
	return list, unread
}

// Slice returns the slice that a user means by some values.
func (e Env) Slice(x *state.Standing, values sheaf.Params) (_ sheaf.Slice, err error) {
	p := e.newPlanner(x)
	if !p.job.has(state.SliceKey(values)) {
		if values, err = p.job.complete(values); err != nil {
			return sheaf.Slice{}, err
		}
	}
	return p.describe(p.row(p.job, state.NewSlice(values, p.DateRule()), p.offerInStep)), nil
}

// describe returns the state of a slice of any standing job.
func (g *graph) describe(r *row) sheaf.Slice {
	n, out := r.node, sheaf.Slice{Params: r.Values, Run: r.Last.Run}
	p := &planner{graph: g, job: n}
	var step *Step
	var wait Wait
	isKnownToPolls := n.hasLeads() && n.has(r.Key) || r.HasRun() || !r.HasValues()
	if n.spec().Trigger != nil && isKnownToPolls {
		step, wait = p.examine(r)
	}
	switch {
	case g.isLive(r.Last.Run):
		out.State = sheaf.SliceRunning
	case r.isAbandoned():
		out.State = sheaf.SliceSkipped
	case wait.IsBlocked || step != nil && r.IsBlocked():
		out.State, out.Reason = sheaf.SliceBlocked, cmp.Or(wait.Reason, r.Blocked)
	case step != nil && n.standing.Paused:
		out.State, out.Reason = sheaf.SliceWaiting, "the job is paused"
	case step != nil || wait.Reason != "":
		out.State, out.Reason = sheaf.SliceWaiting, cmp.Or(wait.Reason, g.env.Problem(n.name, r.Key))
	case r.IsMissed():
		out.State, out.Reason = sheaf.SliceFailed, "its start was missed"
	case r.Last.Failed():
		out.State = sheaf.SliceFailed
	case r.Last.Status == sheaf.RunCancelled:
		out.State = sheaf.SliceCancelled
	case r.HasRun():
		out.State, out.Outdated = sheaf.SliceDone, r.isOutdated()
	case n.awaitsLead(r.Key):
		r.hasNews = true // so that the reason names the cause, which the job above reports itself
		p.explain(r, &wait)
		out.State, out.Reason = sheaf.SliceWaiting, wait.Reason
	default:
		out.State = sheaf.SliceMissing
	}
	return out
}

// awaitsLead reports whether a job above has begun the slice with a key, and has no result for it.
func (n *node) awaitsLead(key string) bool {
	return slices.ContainsFunc(n.above, func(up *node) bool {
		s := up.table.Find(key)
		return up != n && s != nil && !s.HasResult() && up.hasValues() && n.inherits(up)
	})
}

// unfinishedAbove returns the slices that the job will get once the jobs above have results for them.
func (n *node) unfinishedAbove() (list []*state.Slice) {
	for _, up := range n.above {
		for _, s := range up.table.All {
			if !s.HasResult() && s.HasValues() && n.inherits(up) {
				list = append(list, s)
			}
		}
	}
	return list
}

// isOutdated reports whether the slice's last run had older code or lookups.
func (r *row) isOutdated() bool {
	hasLaterResult := func(up *node) bool { // also if another job above has forgotten the slice
		want, read := r.want[up.name], r.Last.Origin[up.name]
		return want.Run != read.Run && want.Created > cmp.Or(read.Created, r.Last.Created)
	}
	return r.node.hasChangedSince(&r.Last) || !r.lacksResult() && !r.isCurrent() ||
		slices.ContainsFunc(r.node.edges, hasLaterResult)
}
