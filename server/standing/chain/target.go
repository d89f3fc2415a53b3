package chain

import (
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// target has a run of each fork that no branch of a waiting join may skip, the upper forks first. Without it, two branches that are
// slower than their fork might never read the same result.
type target []forkRun

type forkRun struct {
	fork string
	run  *state.Run // nil stands for the first result that agrees with the forks above
}

func (t target) forks() (forks []string) {
	for _, f := range t {
		forks = append(forks, f.fork)
	}
	return forks
}

// route is a target as one job sees it.
type route struct {
	*lineage
	want    origin
	created []uint64 // of the runs in want
}

// newRoute traces the results above a job back to the forks of a target, and to its own.
func (g graph) newRoute(name string, t target) route {
	forks := t.forks()
	for _, fork := range g.forks(name) {
		if !slices.Contains(forks, fork) {
			forks = append(forks, fork)
		}
	}
	l := g.newLineage(name, forks)
	r := route{l, l.anyOrigin(), make([]uint64, len(forks))}
	for i, f := range t {
		if !l.descends[f.fork] {
			continue
		}
		if f.run == nil {
			for _, result := range l.results(f.fork) { // ends with the oldest
				if r.isAt(f.fork, result.ID) {
					f.run = result
				}
			}
		}
		if f.run != nil {
			r.want[i], r.created[i] = f.run.ID, f.run.Created
		}
	}
	return r
}

// isAt reports whether a run of a job stands for the target.
func (r route) isAt(name string, id sheaf.RunID) bool {
	return slices.ContainsFunc(r.origins(name, id), r.want.agrees)
}

// isBeyond reports whether it stands for a newer run of any fork.
func (r route) isBeyond(name string, id sheaf.RunID) bool {
	for _, o := range r.origins(name, id) {
		for i, ancestor := range o {
			if run := r.Run(ancestor); run != nil && r.want[i] != "" && run.Created > r.created[i] {
				return true
			}
		}
	}
	return false
}

// hasReached reports whether a job has a run at the target or beyond it; with ended, a finished one.
func (r route) hasReached(name string, ended bool) bool {
	for run := range r.NewestRuns(r.namespace, name) {
		if (!ended || run.Status.Terminal()) && (r.isAt(name, run.ID) || r.isBeyond(name, run.ID)) {
			return true
		}
	}
	return false
}

// lagging returns the jobs above a job that are still on their way to the target.
func (r route) lagging(name string) (jobs []string) {
	for _, in := range r.joined(name) {
		if !r.hasReached(in.Job, true) {
			jobs = append(jobs, slices.DeleteFunc(r.ancestry(in.Job), func(job string) bool { return !r.descends[job] })...)
		}
	}
	return jobs
}

// aim gives a waiting join the newest results of its forks as a target, unless a branch is still on its way to the last one.
func (p *planner) aim(l *lineage) {
	if t := p.plan.target; slices.Equal(t.forks(), l.forks) && len(p.newRoute(p.x.Name, t).lagging(p.x.Name)) > 0 {
		return
	}
	p.plan.target = nil
	want := l.anyOrigin()
	for i, fork := range l.forks {
		next := forkRun{fork: fork}
		if r := p.newestResult(fork); r != nil && slices.ContainsFunc(l.origins(fork, r.ID), want.agrees) {
			next.run, want[i] = r, r.ID
		}
		p.plan.target = append(p.plan.target, next)
	}
}

// atTarget returns the results that take a join to its target; nil if it has been there, or if they do not exist yet.
func (p *planner) atTarget(t target) []*state.Run {
	if !slices.Equal(t.forks(), p.forks(p.x.Name)) { // it has none, or the jobs above have changed
		return nil
	}
	if r := p.newRoute(p.x.Name, t); !r.hasReached(p.x.Name, false) {
		return p.follow(r)
	}
	return nil
}

// follow returns results at a target of which one is new, or nil.
func (p *planner) follow(r route) []*state.Run {
	var lists [][]*state.Run
	for _, in := range r.joined(p.x.Name) {
		lists = append(lists, p.candidates(in))
	}
	if set := r.match(lists, r.want); slices.ContainsFunc(set, p.isNew) {
		return set
	}
	return nil
}

// limitToTargets returns older results in place of those that would skip the target of a join below.
// ok is false if they are still to come.
func (p *planner) limitToTargets(reads []*state.Run) (_ []*state.Run, ok bool) {
	for _, request := range p.env.Requests {
		if request.target == nil {
			continue
		}
		r := p.newRoute(p.x.Name, request.target)
		skips := func(read *state.Run) bool {
			return r.isBeyond(read.Job.Name, read.ID) && !r.isAt(read.Job.Name, read.ID)
		}
		if !slices.ContainsFunc(reads, skips) || r.hasReached(p.x.Name, false) {
			continue
		}
		if set := p.follow(r); set != nil {
			reads = r.replaceJoined(reads, set)
			continue
		}
		lagging := r.lagging(p.x.Name)
		if above := p.progress(r.lineage, lagging); above.pending && above.problem == "" {
			p.watch(lagging...)
			p.wait(false, "a job below this one needs it to wait for the next result of %s", lagging[len(lagging)-1])
			return reads, false
		}
	}
	return reads, true
}
