package chain

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Wait says why a slice cannot run yet.
type Wait struct {
	Slice     *state.Slice
	Reason    string
	IsBlocked bool // no work under way will end it
}

// waitFor records a reason, unless there is one.
func (w *Wait) waitFor(format string, args ...any) {
	w.Reason = cmp.Or(w.Reason, fmt.Sprintf(format, args...))
}

// block records a reason that comes before those of waitFor.
func (w *Wait) block(format string, args ...any) {
	if !w.IsBlocked {
		w.Reason, w.IsBlocked = fmt.Sprintf(format, args...), true
	}
}

func forValues(values sheaf.Params) string {
	if len(values) == 0 {
		return ""
	}
	return fmt.Sprintf(" for %.200s", values.String())
}

// explain says why the results above a slice are missing or disagree.
func (p *planner) explain(r *row, w *Wait) {
	jobs := cmp.Or(r.missing, r.node).above
	p.watch(jobs...)
	if r.lacksResult() {
		w.waitFor("job %q has no complete result%s yet", r.missing.name, forValues(r.node.source(r.missing, r.Slice).shared))
	} else {
		w.waitFor("its inputs are not yet from the same run of job %q", r.mixed.name)
	}
	if isUnbegun := !r.hasNews && !r.HasRun(); isUnbegun {
		return
	}
	for _, up := range jobs {
		if isBranch := up.isFollower(); up != r.node && (isBranch || r.lacksResult()) {
			p.explainJob(r, up, w)
		}
	}
}

// explainJob blocks a slice if a job above it makes no progress for it.
func (p *planner) explainJob(r *row, up *node, w *Wait) {
	src := r.node.source(up, r.Slice)
	s := cmp.Or(src.Slice, state.NewSlice(src.shared, p.DateRule()))
	if src.isLookup && !src.exists() {
		s = up.newest()
	}
	values := forValues(s.Values)
	staysFailed := s.HasFailed && !s.IsBlocked() && (!s.HasValues() || s.Last.Failed()) // without values also during a new attempt
	switch {
	case staysFailed:
		w.block("job %q has failed%s", up.name, values)
	case p.isLive(s.Last.Run): // it makes progress
	case s.Last.Status == sheaf.RunCancelled:
		w.block("the run of job %q%s was cancelled", up.name, values)
	case !up.stands():
		w.block("%s", p.halt(up, s.Key))
	case s.HasResult() && p.row(up, s, p.offerInStep).isCurrent() && up != r.missing: // it has done its part
	case p.isHalted(up, s.Key):
		w.block("%s", p.halt(up, s.Key))
	case !s.HasValues():
	case !up.hasLeads() && !s.HasRun():
		if isPassed := func(n *node) bool { return n.newestDate() > r.Date }; isPassed(up) || slices.ContainsFunc(r.node.leads, isPassed) {
			w.block("job %q was not started%s", up.name, values)
		}
	case up.has(s.Key):
		above := p.row(up, s, p.offerInStep)
		staysBehind := above.isReady() && !above.isCurrent() && !p.isDue(above)
		if staysBehind && (!r.lacksResult() || !above.HasRun()) {
			w.block("job %q needs a backfill%s", up.name, values)
		}
	}
}

// halt returns why a job starts no run for a slice, or "".
func (g *graph) halt(n *node, key string) string {
	s := n.table.Find(key)
	switch {
	case !n.stands():
		return fmt.Sprintf("job %q is deleted, or is no standing job", n.name)
	case n.standing.Paused:
		return fmt.Sprintf("job %q is paused", n.name)
	case key == "" && n.standing.Unreadable, s != nil && s.IsBlocked(), g.env.Problem(n.name, key) != "":
		return fmt.Sprintf("job %q cannot start", n.name)
	}
	return ""
}

// hasOneAttempt reports whether the job's tasks may have an effect that must not be repeated.
func (n *node) hasOneAttempt() bool { return n.spec().Retry.Attempts == 1 }

func (n *node) repeatsRuns() bool { return n.obstacle() == "" }

// isHalted reports whether [graph.halt] has a reason.
func (g *graph) isHalted(n *node, key string) bool { return g.halt(n, key) != "" }

// obstacle returns why a job repeats no run by itself, or "".
func (n *node) obstacle() string {
	switch job := n.spec(); {
	case job.Trigger == nil:
		return "the job has no trigger"
	case n.hasOneAttempt():
		return "the job has attempts = 1"
	case job.Type == sheaf.JobOps || job.Multiregion != nil:
		return "runs on all nodes or in several regions are not repeated"
	}
	return ""
}

// readsOwnDay reports whether the job has no trigger, and another run of a slice would give the same result: it reads nothing that could
// be of a later day by now.
func (n *node) readsOwnDay(s *state.Slice) bool {
	if !n.stands() || n.standing.Paused || n.spec().Trigger != nil || n.hasOneAttempt() || !n.hasValues() {
		return false
	}
	if n.spec().Publish != nil { // a task may read today's data by itself, and must not replace what was published for that day
		return false
	}
	return !n.wouldFetchLaterData(s) &&
		!slices.ContainsFunc(n.spec().Inputs, func(in sheaf.Input) bool { return isData(in) && !sheaf.VariesByStart(in.Source) })
}

// wouldFetchLaterData reports whether a slice is an earlier one of a job without inputs. Its tasks get their data by themselves.
func (n *node) wouldFetchLaterData(s *state.Slice) bool {
	return s.Key != n.newest().Key && !slices.ContainsFunc(n.spec().Inputs, isData)
}

// isData reports whether an input can change between runs.
func isData(in sheaf.Input) bool {
	_, _, isUpload := sheaf.CutUpload(in.Source)
	return !isUpload
}

// resolve returns the runs of some reads. It waits for those that cannot be read.
func (p *planner) resolve(reads []read, w *Wait) (runs []*state.Run, ok bool) {
	for _, x := range reads {
		switch r := p.Run(x.Run); {
		case !x.IsSet():
			p.explain(&row{Slice: new(state.Slice), node: p.job, missing: x.node, hasNews: true}, w)
		case !p.hasResult(r) || p.isUnreachable(r):
			p.need(x, w)
		case !hasOutput(r, x.output):
			w.block("the result of job %q has no output %q", x.node.name, x.output)
		default:
			runs = append(runs, r)
		}
	}
	return runs, len(runs) == len(reads)
}

// need waits for a result that is deleted, retried or unreachable, and has it made again if possible.
func (p *planner) need(x read, w *Wait) {
	up, r := x.node, p.Run(x.Run)
	p.watch(up)
	p.plan.WatchesCluster = true
	s, obstacle := cmp.Or(up.table.Find(x.Key), new(state.Slice)), up.obstacle()
	isRepeatable := !s.Last.Unrepeatable && s.Last.Run == x.Run && s.Last.Succeeded() && !s.IsSkipped()
	switch {
	case p.isLive(s.Last.Run) || p.isLive(x.Run):
		w.waitFor("job %q is making its result%s again", up.name, forValues(s.Values))
		return
	case p.isUnreachable(r) && !p.isLost(r):
		p.plan.Recheck = scheduler.Sooner(p.plan.Recheck, p.graceLeft(r))
		w.waitFor("a node with the result of run %s is down", x.Run)
		return
	case w.Slice != nil && slices.Contains(p.corrected, w.Slice.Key) && s.Last.Run == x.Run && s.Last.Succeeded() && up.readsOwnDay(s):
		p.plan.Restarts, obstacle = appendNew(p.plan.Restarts, Remake{up.name, x.Key}), ""
	case up.stands() && s.HasValues() && up.wouldFetchLaterData(s):
		obstacle = "another run might get today's data, since the job has no inputs: a backfill makes it anyway"
	case obstacle != "":
	case !isRepeatable:
		obstacle = "a run is repeated only once, and not if its start has set parameters"
	case slices.Contains(up.above, p.job):
		obstacle = "it is itself needed to make it again"
	default:
		p.plan.Remakes = appendNew(p.plan.Remakes, Remake{up.name, x.Key})
		obstacle = p.halt(up, x.Key)
	}
	if obstacle == "" {
		w.waitFor("the result of job %q%s is gone, and is made again", up.name, forValues(s.Values))
	} else {
		w.block("the result of job %q%s is gone, and %s", up.name, forValues(s.Values), obstacle)
	}
}
