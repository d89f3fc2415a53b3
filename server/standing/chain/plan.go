package chain

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Env is what decisions depend on.
type Env struct {
	Snapshot *state.Snapshot
	NowMs    int64         // cluster time
	Grace    time.Duration // how long a node may be down before its results count as lost
	// Requests are those of the jobs that watch the job.
	Requests []*Request
	// IsStalled reports whether the latest poll of a job has found a problem that no work under way will solve.
	IsStalled func(name string) bool
}

// Request is what a job wants of the jobs above it. It holds until the job's next plan.
type Request struct {
	Watches []string // the jobs whose progress may change the plan
	// WatchesCluster is set if a change of nodes, or of the log's level, may change it too.
	WatchesCluster bool
	Remakes        []Remake
	// Fillers are the jobs that can start a run for gap now.
	Fillers []string

	target target
	gap    gap
}

// SameTargets reports whether two requests lead the branches to the same results.
func (r *Request) SameTargets(other *Request) bool {
	return slices.Equal(r.target, other.target) && r.gap.result == other.gap.result
}

// Remake names a result that is gone, and that its job is to make again.
type Remake struct {
	Job string
	Run sheaf.RunID
}

// Plan is the next step of a job with a trigger.
type Plan struct {
	Request

	// Drop, if set, is an unread result that no run will read. Nothing else is decided before it has left the queue.
	Drop *Drop

	Ready bool         // a run may start, if the data have changed or Cause is set
	Reads []*state.Run // one of each followed job
	IsNew bool         // the job has yet to handle one of them
	// Cause is why a run starts although the data are the same, and Replaces is the run that it repeats.
	Cause    string
	Replaces sheaf.RunID

	Waits   string        // why newer results are not read yet. A job may be ready too, for changes of its other inputs
	Blocked bool          // no work under way will end that wait
	Recheck time.Duration // if not 0, the plan changes after this time
}

// Drop is a result that leaves a job's queue without a run.
type Drop struct {
	Run    sheaf.RunID
	Reason string
	Failed bool // no failed run shows that it is missing
}

// planner makes one plan.
type planner struct {
	graph
	env  Env
	x    *state.Standing
	spec *sheaf.Job
	plan Plan

	obstacles map[Remake]string // caches [planner.obstacle]
}

func (e Env) newPlanner(x *state.Standing, spec *sheaf.Job) *planner {
	return &planner{graph: newGraph(e.Snapshot, x.Namespace), env: e, x: x, spec: spec, obstacles: map[Remake]string{}}
}

// forJob returns a planner for the decisions of another job.
func (p *planner) forJob(x *state.Standing) *planner {
	return &planner{graph: p.graph, env: p.env, x: x, spec: x.Job(), obstacles: p.obstacles}
}

// Next returns the plan for a job. spec is its decoded job, and previous the request of its last plan, or nil.
func (e Env) Next(x *state.Standing, spec *sheaf.Job, previous *Request) Plan {
	p := e.newPlanner(x, spec)
	if previous != nil && len(x.Unread) > 0 {
		p.plan.target, p.plan.gap = previous.target, previous.gap
	}
	if p.plan.Drop = p.findObsolete(); p.plan.Drop == nil {
		p.decide()
	}
	if p.plan.Blocked { // after a repair, branches go straight to the newest data
		p.plan.target = nil
	}
	slices.Sort(p.plan.Watches)
	p.plan.Watches = slices.Compact(p.plan.Watches)
	return p.plan
}

func (p *planner) decide() {
	reads, ok := p.choose()
	isNew := slices.ContainsFunc(reads, p.isNew)
	if ok && isNew {
		reads, ok = p.limitToTargets(reads)
	} else if filling := p.fillGap(reads); filling != nil {
		reads, ok, isNew = filling, len(filling) == len(p.edges(p.x.Name)), true
	} else {
		reads, ok = p.repeat(reads, ok)
	}
	p.checkOutputs()
	if isNew || p.plan.Cause != "" || !p.isIdle() {
		ok = p.checkInputs(reads) && ok
	} else { // it needs no result now, so a missing one is no problem
		trial := p.env.newPlanner(p.x, p.spec)
		ok = trial.checkInputs(reads) && ok
	}
	p.plan.Ready, p.plan.Reads, p.plan.IsNew = ok, reads, isNew
}

// isNew reports whether the job has yet to handle a result.
func (p *planner) isNew(r *state.Run) bool {
	return slices.Contains(p.x.Unread, r.ID) || !slices.Contains(p.x.Read, r.ID)
}

// isIdle reports whether only new results start the job, and it has handled all that there were.
func (p *planner) isIdle() bool {
	if p.spec.Periodic != nil || !p.spec.FollowsOnly() || p.x.Run == "" || p.HasUnread(p.x) {
		return false
	}
	return !slices.ContainsFunc(p.edges(p.x.Name), func(in state.ResultInput) bool {
		last, gone := p.lastRead(p.x, in), p.findGone(in)
		if last == "" { // all runs that would show it are deleted
			return !slices.ContainsFunc(p.x.Data, func(d state.InputDigest) bool { return d.Input == in.Name }) || !p.isDeleted(p.x.Run)
		}
		return gone != "" && gone != last
	})
}

func (g graph) isDeleted(id sheaf.RunID) bool { return id != "" && g.Run(id) == nil }

// wait records a reason to wait. One that blocks the job comes first.
func (p *planner) wait(blocked bool, format string, args ...any) {
	if p.plan.Waits == "" || blocked && !p.plan.Blocked {
		p.plan.Waits, p.plan.Blocked = fmt.Sprintf(format, args...), blocked
	}
}

func (p *planner) watch(jobs ...string) { p.plan.Watches = append(p.plan.Watches, jobs...) }

// Newest returns the newest results that agree, for a start by request or on schedule. spec has the values that the start gives. Only a
// user's request returns to the results before a deleted one.
func (e Env) Newest(x *state.Standing, spec *sheaf.Job, byRequest bool) ([]*state.Run, error) {
	p := e.newPlanner(x, spec)
	if _, _, err := p.Pinned(*spec); err != nil {
		return nil, err
	}
	for _, in := range p.inputs(x.Name) {
		if gone := p.findGone(in); gone != "" && !byRequest {
			return nil, sheaf.Conflict.Errorf("the result of run %s is gone", gone)
		}
	}
	if name := p.deletedBranch(x.Name); name != "" && !byRequest {
		return nil, deletedBranchError(name)
	}
	hasValues := func(r *state.Run) bool {
		return !slices.ContainsFunc(x.ResultInputs(), func(in state.ResultInput) bool {
			return in.Job == r.Job.Name && !r.HasValuesFor(spec, in.Name)
		})
	}
	if reads, ok := p.newestAgreeing(hasValues); ok {
		return reads, nil
	}
	for _, in := range p.edges(x.Name) {
		results := slices.DeleteFunc(p.results(in.Job), func(r *state.Run) bool { return !hasValues(r) })
		switch {
		case len(results) == 0 && p.newestResult(in.Job) == nil: // the job comes after its first run
			return nil, nil
		case len(results) == 0:
			return nil, state.NoResultWithValues(in.Job, spec)
		case !p.isUsable(results[0]):
			return nil, sheaf.Conflict.Errorf("the newest result of job %q%s cannot be read", in.Job, forValues(results[0])).
				WithHintf("run that job again, or wait if `agent job history %s` shows an active run", in.Job)
		}
	}
	l := p.newLineage(x.Name, p.forks(x.Name))
	return nil, sheaf.Conflict.New(l.disagreement(x.Name)).WithHint("wait for those jobs, or run the failed one again")
}

// Behind returns the results that a job could read if it skipped some of those in reads, beginning with the ones that have arrived last.
func (e Env) Behind(x *state.Standing, spec *sheaf.Job, reads []*state.Run) iter.Seq[[]*state.Run] {
	return func(yield func([]*state.Run) bool) {
		rest := *x
		rest.Unread, rest.Read = without(x.Unread, reads), nil
		for _, r := range reads { // an input that has nothing else in the queue keeps its result
			if slices.Contains(x.Unread, r.ID) {
				rest.Read = append(rest.Read, r.ID)
			}
		}
		slices.Reverse(rest.Unread)
		isBehind := func(r *state.Run) bool {
			return slices.Contains(rest.Unread, r.ID) ||
				slices.ContainsFunc(reads, func(read *state.Run) bool { return read.Job.Name == r.Job.Name && read.Created < r.Created })
		}
		for left := math.MaxInt; len(rest.Unread) < left; {
			others, ok := e.newPlanner(&rest, spec).choose()
			if !ok || !slices.ContainsFunc(others, isBehind) || !yield(others) {
				return
			}
			left = len(rest.Unread)
			rest.Unread = without(rest.Unread, others)
		}
	}
}

// without returns a copy of a list without some runs.
func without(list []sheaf.RunID, runs []*state.Run) []sheaf.RunID {
	return slices.DeleteFunc(slices.Clone(list), func(id sheaf.RunID) bool {
		return slices.ContainsFunc(runs, func(r *state.Run) bool { return r.ID == id })
	})
}
