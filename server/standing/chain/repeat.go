package chain

import (
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// repeat plans a run on data that the job has handled before, if there is a cause. reads and ok are those of its last run; it returns
// those of the new one.
func (p *planner) repeat(reads []*state.Run, ok bool) ([]*state.Run, bool) {
	latest := p.ownRun(p.x.Run)
	hasFailed := latest != nil && latest.Status == sheaf.RunFailed
	if hasFailed && (len(latest.Reads) > 0 || p.Level() < level.Chains) {
		p.plan.WatchesCluster = true
	}
	if p.Level() < level.Chains {
		return reads, ok
	}
	if hasFailed && latest.Standing.Version != p.x.Version {
		p.plan.Cause, p.plan.Replaces = sheaf.CauseCorrection, latest.ID
		return reads, ok
	}
	for _, request := range p.env.Requests {
		for _, remake := range request.Remakes {
			id, r := remake.Run, p.Run(remake.Run)
			if remake.Job != p.x.Name || r != nil && !p.isLost(r) || p.obstacle(p.x.Name, id) != "" { // the request may be stale
				continue
			}
			p.plan.Cause, p.plan.Replaces = sheaf.CauseLoss, id
			if id == p.x.Run {
				return reads, ok
			}
			return p.readsFor(r)
		}
	}
	if hasFailed && p.hasLostInput(latest) {
		p.plan.Cause, p.plan.Replaces = sheaf.CauseLoss, latest.ID
	}
	return reads, ok
}

// hasLostInput reports whether a failed run is repeated because a result that it has read is lost. It may have failed for that reason.
func (p *planner) hasLostInput(r *state.Run) bool {
	if !r.IsRepeatable() || p.jobObstacle() != "" {
		return false
	}
	for _, id := range r.Reads {
		read := p.Run(id)
		if p.isLost(read) && (p.successor(read) != nil || p.obstacle(read.Job.Name, id) == "") {
			return true
		}
		if p.isUnreachable(read) {
			p.plan.Recheck = scheduler.Sooner(p.plan.Recheck, p.graceLeft(read))
		}
	}
	return false
}

// readsFor returns the results on which an earlier run of the job is repeated: those that it has read, or newer ones for the same day.
func (p *planner) readsFor(earlier *state.Run) (reads []*state.Run, ok bool) {
	return p.newestAgreeing(func(r *state.Run) bool {
		return !slices.ContainsFunc(p.subjectEdges(earlier), func(in state.ResultInput) bool {
			read := p.Run(p.readFrom(earlier, in))
			return in.Job == r.Job.Name && (read == nil || !p.sameSubject(read, r))
		})
	})
}

// obstacle returns why a run of a job is not repeated after its result is gone, or "". While the repetition runs, there is none.
func (p *planner) obstacle(name string, id sheaf.RunID) string {
	key := Remake{name, id}
	if reason, ok := p.obstacles[key]; ok {
		return reason
	}
	p.obstacles[key] = needsItself // until it is known
	reason := "it is not a standing job"
	if x := p.job(name); x != nil {
		owner := p.forJob(x)
		if reason = owner.jobObstacle(); reason == "" {
			reason = owner.runObstacle(id)
		}
	}
	p.obstacles[key] = reason
	return reason
}

// needsItself is the obstacle of a job that reads its own result, or that of a follower, outside on_change.
const needsItself = "it is itself needed to make it again"

// closesCycle reports whether the result of an input is gone, and cannot be made again without itself.
func (p *planner) closesCycle(in state.ResultInput) bool {
	gone := p.findGone(in)
	if r := p.newestResult(in.Job); gone == "" && p.isLost(r) {
		gone = r.ID
	}
	return gone != "" && p.obstacle(in.Job, gone) == needsItself
}

// jobObstacle returns why the job repeats no run, or "".
func (p *planner) jobObstacle() string {
	switch {
	case p.spec.Trigger == nil:
		return "the job has no trigger"
	case p.x.Paused:
		return "the job is paused"
	case p.spec.Retry.Attempts == 1:
		return "the job has attempts = 1"
	case p.spec.Type == sheaf.JobOps || p.spec.Multiregion != nil:
		return "runs on all nodes or in several regions are not repeated"
	case p.Level() < level.Chains:
		return "not all servers are upgraded"
	}
	return ""
}

// runObstacle returns why the job does not repeat one of its runs, or "".
func (p *planner) runObstacle(id sheaf.RunID) string {
	r := p.Run(id)
	switch {
	case r == nil && id != p.x.Run:
		return "no later run has succeeded"
	case r == nil && p.x.Deleted.Unrepeatable, r != nil && !r.IsRepeatable():
		return "a run is repeated only once, and not if its start has set parameters"
	case r != nil && !p.hasResult(r):
		return "its retry has not succeeded"
	case slices.ContainsFunc(p.inputs(p.x.Name), p.closesCycle):
		return needsItself
	case id == p.x.Run:
		return ""
	}
	for _, later := range p.RunsAfter(r) {
		if later.Status.Terminal() && (later.Standing != nil && later.Standing.Replaces == id || p.sameSubject(r, later)) {
			return "the job has run again since"
		}
	}
	if _, ok := p.readsFor(r); !ok {
		return "so are its inputs"
	}
	return ""
}
