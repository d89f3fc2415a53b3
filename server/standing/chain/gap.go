package chain

import (
	"cmp"
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// gap is a target that the branches of a join have passed without a run, and are to go back to. For example, they have read one day with
// different versions of a table that both follow.
type gap struct {
	result sheaf.RunID // the unread one that has no partners
	target target
	tried  []sheaf.RunID // the results that have had their turn
}

// chooseGap has idle branches make partners for the next unread result that they can, if allowed. It reports whether they do.
func (p *planner) chooseGap(l *lineage, unread []sheaf.RunID, allowed bool) bool {
	current := p.plan.gap.result
	tried := slices.DeleteFunc(slices.Clone(p.plan.gap.tried), func(id sheaf.RunID) bool { return !slices.Contains(unread, id) })
	p.plan.gap = gap{tried: tried}
	for _, id := range unread {
		if !allowed || id != current && slices.Contains(tried, id) {
			continue
		}
		t := l.newestOrigin(p.Run(id))
		for _, name := range l.branches {
			if x := p.job(name); t != nil && x != nil && p.halt(x) == "" && p.forJob(x).filling(p.newRoute(name, t)) != nil {
				p.plan.Fillers = append(p.plan.Fillers, name)
			}
		}
		if len(p.plan.Fillers) > 0 {
			p.plan.gap = gap{result: id, target: t, tried: slices.Compact(append(tried, id))}
			return true
		}
	}
	return false
}

// newestOrigin returns the origin of a result, with the newest result of each fork for the same subject. It returns nil if one is deleted.
func (l *lineage) newestOrigin(r *state.Run) (t target) {
	origins := l.origins(r.Job.Name, r.ID)
	if len(origins) == 0 {
		return nil
	}
	for i, id := range origins[0] {
		if l.isDeleted(id) {
			return nil
		}
		if ancestor := l.Run(id); ancestor != nil {
			t = append(t, forkRun{l.forks[i], cmp.Or(l.successor(ancestor), ancestor)})
		}
	}
	return l.addDays(t, r)
}

// addDays adds the results outside the branches from which a run has its parameters. Their jobs are no forks, but tell the days apart.
func (l *lineage) addDays(t target, r *state.Run) target {
	for _, in := range l.edges(r.Job.Name) {
		switch read := l.Run(l.readFrom(r, in)); {
		case read == nil || !r.Job.InheritsFrom(in.Name) || slices.Contains(l.forks, r.Job.Name):
		case l.descends[in.Job]:
			t = l.addDays(t, read)
		case !slices.Contains(t.forks(), in.Job):
			t = append(t, forkRun{in.Job, cmp.Or(l.successor(read), read)})
		}
	}
	return t
}

// filling returns the results on which the job fills a gap. It returns nil if the job has had a run there, or may repeat none.
func (p *planner) filling(r route) []*state.Run {
	if p.jobObstacle() != "" || r.isAt(p.x.Name, p.x.Run) {
		return nil
	}
	for run := range p.NewestRuns(p.namespace, p.x.Name) {
		if r.isAt(p.x.Name, run.ID) && !p.isRepeated(run) {
			return nil
		}
	}
	return p.follow(r)
}

// isRepeated reports whether a successful run has taken the place of one that was lost or had failed. It does not cover the same days yet.
func (g graph) isRepeated(r *state.Run) bool {
	return slices.ContainsFunc(g.RunsAfter(r), func(later *state.Run) bool {
		return g.hasResult(later) && later.Standing != nil && later.Standing.Replaces == r.ID
	})
}

// fillGap returns reads with the results for the gap of a join below, or nil if there is none for this job.
func (p *planner) fillGap(reads []*state.Run) []*state.Run {
	for _, request := range p.env.Requests {
		if slices.Contains(request.Fillers, p.x.Name) {
			r := p.newRoute(p.x.Name, request.gap.target)
			if set := p.filling(r); set != nil {
				return r.replaceJoined(reads, set)
			}
		}
	}
	return nil
}
