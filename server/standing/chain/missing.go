package chain

import (
	"cmp"
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// checkInputs reports whether all results exist that a run on reads needs. It waits for the others, or has them made again.
func (p *planner) checkInputs(reads []*state.Run) (ok bool) {
	ok = true
	for _, in := range p.inputs(p.x.Name) {
		var r *state.Run
		var gone sheaf.RunID
		if i := slices.IndexFunc(reads, func(r *state.Run) bool { return r.Job.Name == in.Job }); i >= 0 {
			r = reads[i]
		} else if !in.Followed && slices.Contains(p.spec.After, in.Job) { // the run waits for it
			continue
		} else if len(p.unread(in.Job)) > 0 { // the join has said why it cannot read them
			continue
		} else {
			r, gone = p.newestResult(in.Job), p.findGone(in)
		}
		switch {
		case gone != "":
			p.need(in.Job, gone)
		case r == nil:
			p.awaitFirst(in.Job)
		case !p.isUnreachable(r):
			continue
		case p.successor(r) == nil || p.plan.Waits == "":
			p.need(in.Job, r.ID)
		}
		ok = false
	}
	return ok
}

// findGone returns the run that an input would read if it had not been deleted or retried, or "". No older result may take its place.
func (p *planner) findGone(in state.ResultInput) sheaf.RunID {
	up, newest := p.job(in.Job), p.newestResult(in.Job)
	if up != nil && p.isDeleted(up.Run) && !up.Deleted.NoResult && (newest == nil || newest.Standing != nil) {
		return up.Run
	}
	id := p.lastRead(p.x, in)
	switch last := p.Run(id); {
	case id == "" || p.hasResult(last):
		return ""
	case newest == nil, last == nil && p.mayPrecedeDeleted(in, newest):
		return id
	case last != nil && (newest.Created < last.Created || in.Followed && !last.Status.Terminal()):
		return id
	}
	return ""
}

// mayPrecedeDeleted reports whether the result that an input has read last is deleted, and r may be older.
func (p *planner) mayPrecedeDeleted(in state.ResultInput, r *state.Run) bool {
	up, latest := p.job(in.Job), p.ownRun(p.x.Run)
	switch id := p.lastRead(p.x, in); {
	case !p.isDeleted(id), up != nil && up.Run == r.ID:
		return false
	case latest == nil, up != nil && up.Run == id:
		return r.Standing != nil
	}
	return r.EndedMs < latest.SubmittedMs
}

// awaitFirst waits for the first result of a job.
func (p *planner) awaitFirst(name string) {
	p.watch(name)
	up, latest := p.job(name), p.LatestRun(p.namespace, name)
	hasWork := p.x.Run != "" || p.HasUnread(p.x)
	if up != nil {
		if problem := cmp.Or(p.failure(name), p.halt(up)); problem != "" && hasWork {
			p.wait(true, "%s, and has no result yet", problem)
			return
		}
	}
	isComing := latest == nil && up != nil || latest != nil && !latest.Status.Terminal()
	if _, _, err := p.Pinned(*p.spec); err != nil {
		p.wait(hasWork && !isComing, "%s", err)
	} else {
		p.wait(false, "job %q has no complete result yet", name)
	}
}

// checkOutputs blocks the job if a followed job no longer has an output that it reads. Such results do not enter its queue.
func (p *planner) checkOutputs() {
	for _, in := range p.edges(p.x.Name) {
		if r := p.newestResult(in.Job); r != nil && p.missingOutput(r) != "" {
			p.wait(true, "the newest result of job %q has no output %q", in.Job, p.missingOutput(r))
		}
	}
}

// missingOutput returns an output that the job reads and a result does not have, or "".
func (p *planner) missingOutput(r *state.Run) string {
	for _, in := range p.x.ResultInputs() {
		if in.Job == r.Job.Name && !slices.ContainsFunc(r.Job.Results(), func(o sheaf.Output) bool { return o.Name == in.Output }) {
			return in.Output
		}
	}
	return ""
}

// isUnreachable reports whether a part of a result cannot be read now.
func (g graph) isUnreachable(r *state.Run) bool {
	return g.hasResult(r) && (g.ManifestLoss(r) != nil || g.CountUnreachable(r) > 0)
}

// isLost reports whether a part of a result is gone, and not only on a node that may be about to return.
func (p *planner) isLost(r *state.Run) bool { return p.isUnreachable(r) && p.graceLeft(r) == 0 }

// graceLeft returns how much longer the nodes that are down with parts of a result are expected back.
func (p *planner) graceLeft(r *state.Run) (left time.Duration) {
	for n := range p.Nodes() {
		stores := func(id sheaf.RunID) bool { return p.Run(id) != nil && p.Run(id).OutputsOn(n.Number) > 0 }
		if n.Status == sheaf.NodeDown && (stores(r.ID) || slices.ContainsFunc(r.Reuse.Producers, stores)) {
			left = max(left, p.env.Grace-time.Duration(p.env.NowMs-n.LostMs)*time.Millisecond)
		}
	}
	return left
}

// need waits for a result that is deleted, retried or unreachable, and has it made again if possible.
func (p *planner) need(name string, id sheaf.RunID) {
	p.watch(name)
	p.plan.WatchesCluster = true
	r, up := p.Run(id), p.job(name)
	if r != nil && !r.Status.Terminal() {
		p.wait(false, "run %s is being retried", id)
		return
	}
	if p.isUnreachable(r) && !p.isLost(r) {
		p.plan.Recheck = scheduler.Sooner(p.plan.Recheck, p.graceLeft(r))
		p.wait(false, "a node with the result of run %s is down", id)
		return
	}
	obstacle := p.obstacle(name, id)
	if obstacle == "" {
		p.plan.Remakes = append(p.plan.Remakes, Remake{name, id})
		obstacle = p.halt(up)
	}
	if obstacle == "" || up != nil && p.HasLiveRun(up) && p.failure(name) == "" {
		p.wait(false, "the result of job %q%s is gone, and that job is making a new one", name, forValues(r))
	} else {
		p.wait(true, "the result of job %q%s is gone, and %s; run that job again", name, forValues(r), obstacle)
	}
}
