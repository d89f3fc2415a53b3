package chain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// choose returns the next result of each followed job: the oldest unread one, or else the one that was handled last. Results of joined
// branches are chosen together. ok is false if some are missing.
func (p *planner) choose() (reads []*state.Run, ok bool) {
	edges := p.edges(p.x.Name)
	for _, in := range edges {
		if r := p.nextResult(in); r != nil {
			reads = append(reads, r)
		}
	}
	if p.HasUnread(p.x) || slices.ContainsFunc(reads, p.isNew) { // otherwise they agreed when they were read
		if name := p.deletedBranch(p.x.Name); name != "" {
			p.watch(slices.DeleteFunc(p.ancestry(p.x.Name), func(job string) bool { return job == p.x.Name })...)
			p.wait(true, "%s", deletedBranchError(name))
			return nil, false
		}
		if forks := p.forks(p.x.Name); len(forks) > 0 {
			l := p.newLineage(p.x.Name, forks)
			reads = l.replaceJoined(reads, p.join(l))
		}
	}
	return reads, len(reads) == len(edges)
}

func deletedBranchError(name string) error {
	return sheaf.Conflict.Errorf("job %q is deleted: submit it again, or leave its branch out of on_change", name)
}

// replaceJoined returns reads with other results for the branches.
func (l *lineage) replaceJoined(reads, joined []*state.Run) []*state.Run {
	return append(slices.DeleteFunc(slices.Clone(reads), func(r *state.Run) bool { return l.descends[r.Job.Name] }), joined...)
}

// nextResult returns the result that an input reads next regardless of other inputs, or nil.
func (p *planner) nextResult(in state.ResultInput) *state.Run {
	if unread := p.unread(in.Job); len(unread) > 0 {
		return unread[0]
	}
	if p.findGone(in) != "" {
		return nil
	}
	if r := p.current(in); r != nil {
		return r
	}
	return p.newestResult(in.Job)
}

// current returns the result that the job has handled last for an input, if it still exists.
func (p *planner) current(in state.ResultInput) *state.Run {
	if r := p.Run(p.lastRead(p.x, in)); p.hasResult(r) && slices.Contains(p.x.Read, r.ID) {
		return r
	}
	return nil
}

// unread returns the results of a job that wait in the queue, the oldest first.
func (p *planner) unread(name string) (runs []*state.Run) {
	for _, id := range p.x.Unread {
		if r := p.Run(id); p.hasResult(r) && r.Job.Name == name {
			runs = append(runs, r)
		}
	}
	return runs
}

// candidates returns the results that an input may read together with others: the unread ones, the one handled last, and then the
// others, the newest first.
func (p *planner) candidates(in state.ResultInput) []*state.Run {
	runs := p.unread(in.Job)
	if r := p.current(in); r != nil {
		runs = append(runs, r)
	}
	for _, r := range p.results(in.Job) {
		if !slices.Contains(p.x.Unread, r.ID) && !p.mayPrecedeDeleted(in, r) {
			runs = append(runs, r)
		}
	}
	return slices.DeleteFunc(runs, func(r *state.Run) bool { return !p.isUsable(r) })
}

// isUsable reports whether a run may read a result now, or once it is made again.
func (p *planner) isUsable(r *state.Run) bool {
	return p.missingOutput(r) == "" && !p.isOutdated(r) && (!p.isLost(r) || p.obstacle(r.Job.Name, r.ID) == "")
}

// isOutdated reports whether the result that the job has handled last replaces r.
func (p *planner) isOutdated(r *state.Run) bool {
	return slices.ContainsFunc(p.x.Read, func(id sheaf.RunID) bool {
		last := p.Run(id)
		return last != nil && last.Job.Name == r.Job.Name && last.Created > r.Created && p.sameSubject(r, last)
	})
}

// join returns a result of each branch so that all agree: the oldest unread one that has partners, or else those that were handled last.
func (p *planner) join(l *lineage) []*state.Run {
	edges := l.joined(p.x.Name)
	var lists [][]*state.Run
	var current []*state.Run
	for _, in := range edges {
		lists = append(lists, p.candidates(in))
		if r := p.current(in); r != nil {
			current = append(current, r)
		}
	}
	unread := slices.DeleteFunc(slices.Clone(p.x.Unread), func(id sheaf.RunID) bool {
		return !p.hasResult(p.Run(id)) || !l.descends[p.Run(id).Job.Name]
	})
	hasNone := func(in state.ResultInput) bool { return p.newestResult(in.Job) == nil } // checkInputs waits for it
	if len(unread) == 0 && (len(current) == len(edges) || slices.ContainsFunc(edges, hasNone)) {
		return current
	}
	p.watch(l.branches...)
	for _, id := range unread {
		if set := l.matchWith(p.Run(id), lists); set != nil {
			return set
		}
	}
	if set := p.atTarget(p.plan.target); set != nil {
		return set
	}
	if len(unread) == 0 {
		if set := l.match(lists, l.anyOrigin()); set != nil {
			return set
		}
	}
	p.awaitBranches(l, unread)
	return current
}

// matchWith is like match, but takes r from the list that has it.
func (l *lineage) matchWith(r *state.Run, lists [][]*state.Run) []*state.Run {
	i := slices.IndexFunc(lists, func(list []*state.Run) bool { return slices.Contains(list, r) })
	if i < 0 {
		return nil
	}
	return l.match(slices.Concat([][]*state.Run{{r}}, lists[:i], lists[i+1:]), l.anyOrigin())
}

// awaitBranches plans for a join whose unread results have no partners.
func (p *planner) awaitBranches(l *lineage, unread []sheaf.RunID) {
	p.aim(l)
	for _, in := range l.joined(p.x.Name) {
		if gone := p.findGone(in); gone != "" && p.job(in.Job) != nil && gone == p.job(in.Job).Run {
			p.need(in.Job, gone)
		}
		if r := p.newestResult(in.Job); r != nil && p.isLost(r) && !p.isUsable(r) {
			p.need(in.Job, r.ID)
		}
	}
	branches := p.progress(l, l.branches)
	isRepairing := len(p.plan.Remakes) > 0
	if !branches.pending {
		isRepairing = p.chooseGap(l, unread, p.plan.Waits == "") || isRepairing
	}
	if branches.problem != "" {
		p.wait(true, "%s, so %s", branches.problem, l.disagreement(p.x.Name))
	} else {
		p.wait(!branches.working && !isRepairing, "%s", l.disagreement(p.x.Name))
	}
	for _, id := range unread {
		if r := p.Run(id); !branches.pending && !isRepairing && p.isOvertaken(r) {
			p.plan.Drop = &Drop{Run: id, Reason: "another branch has no matching result" + forValues(r), Failed: !p.isExplained(l, r)}
			return
		}
	}
}

// isExplained reports whether users know why a result has no partner: a run on the same origin has not succeeded, or is lost.
func (p *planner) isExplained(l *lineage, r *state.Run) bool {
	for _, o := range l.origins(r.Job.Name, r.ID) {
		for _, name := range l.branches {
			for other := range p.NewestRuns(p.namespace, name) {
				if (!p.hasResult(other) || p.isLost(other)) && slices.ContainsFunc(l.origins(name, other.ID), o.agrees) {
					return true
				}
			}
		}
	}
	return false
}

// isOvertaken reports whether a later result of r's job has left the queue.
func (p *planner) isOvertaken(r *state.Run) bool {
	return slices.ContainsFunc(p.RunsAfter(r), func(later *state.Run) bool { return slices.Contains(p.x.Read, later.ID) })
}

// disagreement describes why a job cannot join its branches.
func (l *lineage) disagreement(name string) string {
	var branches []string
	for _, in := range l.joined(name) {
		branches = append(branches, in.Job)
	}
	return fmt.Sprintf("the new results of %s are not from the same run of %s", strings.Join(branches, " and "),
		strings.Join(l.forks, " and "))
}

// newestAgreeing returns the newest accepted result of each followed job so that all agree.
func (p *planner) newestAgreeing(accept func(*state.Run) bool) (reads []*state.Run, ok bool) {
	var lists [][]*state.Run
	var current []*state.Run
	for _, in := range p.edges(p.x.Name) {
		list := slices.DeleteFunc(p.results(in.Job), func(r *state.Run) bool { return !accept(r) || !p.isUsable(r) })
		lists = append(lists, list)
		if r := p.current(in); slices.Contains(list, r) {
			current = append(current, r)
		}
	}
	l := p.newLineage(p.x.Name, p.forks(p.x.Name))
	if reads := l.match(lists, l.anyOrigin()); reads != nil {
		return reads, true
	}
	return current, len(current) == len(lists) // their lineage may be deleted
}

// findObsolete returns an unread result that is replaced by one which has left the queue, or that is lost and holds up later ones.
func (p *planner) findObsolete() *Drop {
	for _, id := range p.x.Unread {
		r := p.Run(id)
		if r == nil || !r.Status.Terminal() {
			continue
		}
		isGone := !p.hasResult(r) || p.isLost(r)
		if later := p.successor(r); later != nil && (isGone || !slices.Contains(p.x.Unread, later.ID)) {
			return &Drop{Run: id, Reason: fmt.Sprintf("run %s superseded it", later.ID)}
		}
		if !isGone {
			continue
		}
		isBehind := func(other *state.Run) bool { return other != r && p.isUsable(other) }
		obstacle := p.obstacle(r.Job.Name, id)
		if obstacle != "" && (p.isOvertaken(r) || slices.ContainsFunc(p.unread(r.Job.Name), isBehind)) {
			return &Drop{Run: id, Reason: fmt.Sprintf("it is lost%s, and %s", forValues(r), obstacle), Failed: p.hasResult(r)}
		}
	}
	return nil
}
