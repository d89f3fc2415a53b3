package chain

import (
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Keeper decides which finished runs of a snapshot standing jobs still need.
type Keeper struct {
	snap    *state.Snapshot
	request func(*state.Standing) *Request
	visited map[*state.Standing]bool // needed has the lineages of these jobs, and of all below them
	needed  map[sheaf.RunID]bool
}

// NewKeeper returns a keeper for a snapshot. request returns that of a job's latest plan, or nil.
func NewKeeper(snap *state.Snapshot, request func(*state.Standing) *Request) *Keeper {
	return &Keeper{snap, request, map[*state.Standing]bool{}, map[sheaf.RunID]bool{}}
}

// Needs reports whether a run is a standing job's latest run, the newest result of such a job or of one that it reads, a result that a
// follower has read last or has yet to read, or a part of the lineage of a join.
func (k *Keeper) Needs(r *state.Run) bool {
	g, name := newGraph(k.snap, r.Job.Namespace), r.Job.Name
	x := g.job(name)
	switch {
	case x != nil && x.Run == r.ID, g.IsInput(g.namespace, string(r.ID)):
		return true
	case x == nil && !g.IsInput(g.namespace, name):
		return false
	case r == g.newestResult(name):
		return true
	}
	followers := g.Followers(g.namespace, name)
	for _, follower := range followers {
		if slices.Contains(follower.Read, r.ID) || slices.Contains(follower.Unread, r.ID) {
			return true
		}
	}
	k.visit(g, followers)
	return k.needed[r.ID] || len(followers) > 0 && g.hasResult(r) && g.replacesPending(r, followers)
}

// replacesPending reports whether r replaces an earlier run that is unfinished or unread. Without r, followers would take that for new.
func (g graph) replacesPending(r *state.Run, followers []*state.Standing) bool {
	for earlier := range g.RunsOfJob(g.namespace, r.Job.Name) {
		if earlier.Created >= r.Created {
			break
		}
		isUnread := slices.ContainsFunc(followers, func(x *state.Standing) bool { return slices.Contains(x.Unread, earlier.ID) })
		if (isUnread || !earlier.Status.Terminal()) && g.successor(earlier) == r {
			return true
		}
	}
	return false
}

// visit adds the lineages of the joins among some jobs, and below them.
func (k *Keeper) visit(g graph, jobs []*state.Standing) {
	for _, x := range jobs {
		if k.visited[x] {
			continue
		}
		k.visited[x] = true
		if forks := g.forks(x.Name); len(forks) > 0 {
			k.addLineage(g.newLineage(x.Name, forks), x)
		}
		k.visit(g, g.Followers(g.namespace, x.Name))
	}
}

// addLineage adds the results that are on their way to a join, their partners in the other branches, and the runs that lead from these to
// the forks.
func (k *Keeper) addLineage(l *lineage, join *state.Standing) {
	open := map[sheaf.RunID]bool{}
	for _, name := range append([]string{join.Name}, l.branches...) {
		if x := l.job(name); x != nil {
			l.addAncestors(open, slices.Concat(x.Unread, x.Read))
		}
	}
	if request := k.request(join); request != nil && request.target != nil {
		l.addAncestors(open, l.newRoute(join.Name, request.target).want)
	}
	isClosed := func(id sheaf.RunID) bool { return id != "" && !open[id] }
	var partners []sheaf.RunID
	for _, name := range l.branches {
		results, failures := originSet{}, originSet{} // the newest of each origin is enough
		for r := range l.NewestRuns(l.namespace, name) {
			seen := results
			if !l.hasResult(r) { // it shows why a partner is missing
				seen = failures
			}
			for _, o := range l.origins(name, r.ID) {
				if !slices.ContainsFunc(o, isClosed) && seen.add(o) {
					partners = append(partners, r.ID)
				}
			}
		}
	}
	l.addAncestors(open, partners)
	for id := range open {
		k.needed[id] = true
	}
}

// addAncestors adds runs to a set, with those that they have read, as far as they belong to the branches.
func (l *lineage) addAncestors(set map[sheaf.RunID]bool, runs []sheaf.RunID) {
	for _, id := range runs {
		r := l.Run(id)
		if set[id] || r != nil && !l.descends[r.Job.Name] {
			continue
		}
		set[id] = true
		if r == nil {
			continue
		}
		for _, in := range l.joined(r.Job.Name) {
			l.addAncestors(set, []sheaf.RunID{l.readFrom(r, in)})
		}
	}
}
