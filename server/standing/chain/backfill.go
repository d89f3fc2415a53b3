package chain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Backfill returns what some slices of a job, and of the jobs that have its slices, need next.
func (e Env) Backfill(x *state.Standing, req sheaf.BackfillRequest) (sheaf.BackfillPlan, error) {
	g := e.newGraph(x.Namespace)
	n, plan := g.node(x.Name), sheaf.BackfillPlan{Index: g.Index(), Slices: []sheaf.BackfillSlice{}}
	req.Since = cmp.Or(req.Since, plan.Index)
	b := &backfill{graph: g, req: req, pendingSince: map[*node]string{}}
	if len(req.Slices) == 0 {
		req.Slices = b.findRepairs(n)
	}
	for _, values := range req.Slices {
		if !slices.ContainsFunc(g.below(n), func(job *node) bool { return job.has(state.SliceKey(values)) }) {
			var err error
			if values, err = n.complete(values); err != nil {
				return plan, err
			}
		}
		plan.Slices = append(plan.Slices, b.planSlice(n, state.NewSlice(values, b.DateRule())))
	}
	return plan, nil
}

// complete adds the constant defaults of the first job, and rejects values that it does not have.
func (n *node) complete(values sheaf.Params) (sheaf.Params, error) {
	var firstErr error
	for _, up := range n.edges {
		if n.standing.IsLedBy(up.name) && len(up.calendars()) > 0 {
			completed, err := up.complete(values)
			if err == nil {
				return completed, nil
			}
			firstErr = cmp.Or(firstErr, err)
		}
	}
	job, err := n.spec().SetParameters(values)
	if err = cmp.Or(firstErr, err); err != nil {
		return nil, err
	}
	for i, p := range job.Parameters {
		if p.Value == nil && p.Default != nil && !strings.Contains(*p.Default, "${") {
			job.Parameters[i].Value = p.Default
		}
		job.Parameters[i].Default = nil
	}
	return *cmp.Or(job.Params(), &values), job.MissingParameters()
}

// backfill makes one plan.
type backfill struct {
	*graph
	req          sheaf.BackfillRequest
	pendingSince map[*node]string // the first date for which each job is unfinished

	// These belong to the slice that is being planned.
	out     sheaf.BackfillSlice
	visited map[visit]bool // whether the step is finished
}

// visit is a step, with what the steps below need of it.
type visit struct {
	node *node
	key  string
	demand
}

type demand struct {
	isReadable, isCurrent bool
	isSuspect             bool // a step below has failed on its result, so its data may have been repaired since
}

// findRepairs returns the slices that need a repair, in a job or in those above and below that have the same slices.
func (b *backfill) findRepairs(n *node) (list []sheaf.Params) {
	var found []*state.Slice
	for _, job := range appendNew(b.below(n), n.above...) {
		if !job.stands() || !job.inherits(n) && !n.inherits(job) || job.hasValues() != n.hasValues() {
			continue
		}
		for _, s := range job.allSlices() {
			r := b.row(job, s, b.offerInStep)
			if status := b.describe(r); status.State.NeedsRepair() || b.req.Outdated && (status.Outdated || b.isCorrected(r)) {
				found = append(found, s)
			}
		}
	}
	for _, s := range n.ownSlices(found) {
		list = append(list, s.Values)
	}
	return list
}

func (b *backfill) planSlice(n *node, s *state.Slice) sheaf.BackfillSlice {
	b.out, b.visited = sheaf.BackfillSlice{Params: s.Values}, map[visit]bool{}
	_, err := n.complete(s.Values)
	isOwn := err == nil && len(s.Values) > 0 || n.has(s.Key)
	for _, job := range b.below(n) {
		if job.has(s.Key) || isOwn && job.inherits(n) {
			b.repair(job, s, demand{isCurrent: b.req.Outdated})
		}
	}
	return b.out
}

// inherits reports whether the job gets a slice for each slice of another.
func (n *node) inherits(other *node) bool {
	return n == other || slices.ContainsFunc(n.edges, func(up *node) bool { return n.standing.IsLedBy(up.name) && up.inherits(other) })
}

// repair plans the topmost runs that a step needs, and reports whether it is finished.
func (b *backfill) repair(n *node, s *state.Slice, d demand) bool {
	v := visit{n, s.Key, d}
	if isFinished, ok := b.visited[v]; ok {
		return isFinished
	}
	b.visited[v] = false // a job may read its own result
	if !n.hasLeads() && s.HasValues() {
		s = cmp.Or(n.find(s.Values), s)
	}
	starts := len(b.out.Starts)
	b.visited[v] = b.repairRow(b.row(n, s, b.offerInStep), d)
	if len(b.out.Starts) > starts || b.isLive(n.slice(s).Last.Run) {
		b.pendingSince[n] = min(cmp.Or(b.pendingSince[n], s.Date), s.Date)
	}
	return b.visited[v]
}

func (b *backfill) repairRow(r *row, d demand) bool {
	n := r.node
	isGone := d.isReadable && (b.isGone(r.Good.Run) || !r.Good.Succeeded())
	if !n.stands() {
		return r.HasResult() && !isGone || b.giveUp("%s", b.halt(n, r.Key))
	}
	status := b.describe(r)
	reason := string(status.State)
	isSuspect := d.isSuspect || status.State.NeedsRepair()
	switch {
	case status.State == sheaf.SliceRunning:
		b.out.Active = true
		return false
	case status.State == sheaf.SliceSkipped && !isGone:
		return true
	case status.State != sheaf.SliceDone:
	case isGone:
		reason = "gone"
	case d.isCurrent && (status.Outdated || b.isCorrected(r)):
		reason = "outdated"
	case d.isSuspect && b.hasNewData(r):
		reason = "changed"
	default:
		if d.isSuspect {
			b.keep(r)
		}
		return b.repairAbove(r, false, isSuspect)
	}
	if !b.repairAbove(r, true, isSuspect) {
		return false
	}
	switch problem := b.env.Problem(n.name, r.Key); {
	case status.State == sheaf.SliceWaiting && n.standing.Paused:
		return b.giveUp("job %q is paused", n.name)
	case status.State == sheaf.SliceWaiting && problem == "", r.isHeld:
		b.out.Active = true
	case status.State == sheaf.SliceWaiting, status.State == sheaf.SliceBlocked:
		return b.giveUp("job %q cannot start: %s", n.name, status.Reason)
	case status.State.NeedsRepair() && r.Last.Created > b.req.Since:
		return b.giveUp("run %s of job %q has not succeeded", r.Last.Run, n.name)
	case !r.isReady():
		return b.giveUp("job %q has no results that agree", n.name)
	default:
		b.start(r, reason)
	}
	return false
}

// isCorrected reports whether a published input of a step has changed since its run, unless this backfill has started that.
func (b *backfill) isCorrected(r *row) bool {
	return r.Last.Succeeded() && r.Last.Created <= b.req.Since && b.env.IsCorrected != nil && b.env.IsCorrected(r.node.standing, r.Slice)
}

// hasNewData reports whether a finished step is to run again, because its source has changed. A step with one attempt may have an effect
// that must not be repeated. No backfill repeats a step twice for this.
func (b *backfill) hasNewData(r *row) bool {
	isRepeatable := !r.node.hasOneAttempt() && r.Last.Created <= b.req.Since
	return isRepeatable && b.env.HasRepairedSource != nil && b.env.HasRepairedSource(r.node.standing, r.Slice)
}

// keep records a finished step that its user may want to repeat: a first one, or one with a source of its own.
func (b *backfill) keep(r *row) {
	n := r.node
	if n.hasLeads() && len(n.spec().Inputs) == len(n.standing.ResultInputs()) {
		return
	}
	for name := range r.Values {
		if n.parameter(name) == nil { // a start by request could not name the slice
			return
		}
	}
	if !slices.ContainsFunc(b.out.Kept, func(s sheaf.BackfillStart) bool { return s.Job == n.name }) {
		b.out.Kept = append(b.out.Kept, sheaf.BackfillStart{Job: n.name, Params: r.Values, Reason: string(sheaf.SliceDone)})
	}
}

// repairAbove plans the steps that a slice reads, and reports whether they are finished. A lookup is never suspect: other days read it too.
func (b *backfill) repairAbove(r *row, needsRun, isSuspect bool) bool {
	isAwaited := func(up *node) bool { // an earlier day of this backfill makes the lookup
		since := b.pendingSince[up]
		return since != "" && since <= r.Date && r.node.source(up, r.Slice).isLookup
	}
	if needsRun && slices.ContainsFunc(r.node.edges, isAwaited) { // the other feeds would start the slice too early
		b.out.Active = true
		return false
	}
	isFinished := true
	for _, up := range r.node.edges {
		src := r.node.source(up, r.Slice)
		d := demand{isReadable: needsRun, isCurrent: b.req.Outdated || needsRun && r.isMixed() && up.isFollower(),
			isSuspect: isSuspect && !src.isLookup}
		switch {
		case src.exists():
			isFinished = b.repair(up, src.Slice, d) && isFinished
		case !needsRun:
		case src.isLookup && len(up.calendars()) > 0:
			isFinished = b.giveUp("job %q has no result to look up", up.name)
		default:
			isFinished = b.repair(up, state.NewSlice(src.shared, b.DateRule()), d) && isFinished
		}
	}
	for _, x := range b.reads(r.node, r.want) {
		if s := x.node.table.Find(x.Key); needsRun && s != nil && !slices.Contains(r.node.edges, x.node) && b.isGone(x.Run) {
			if slices.Contains(x.node.above, r.node) {
				return b.giveUp("the result of job %q is gone, and is itself needed to make it again", x.node.name)
			}
			isFinished = b.repair(x.node, s, demand{isReadable: true}) && isFinished
		}
	}
	return isFinished
}

func (b *backfill) start(r *row, reason string) {
	x := r.node.standing
	isPlanned := func(s sheaf.BackfillStart) bool { return s.Job == x.Name && state.SliceKey(s.Params) == r.Key }
	if !slices.ContainsFunc(b.out.Starts, isPlanned) {
		b.out.Starts = append(b.out.Starts, sheaf.BackfillStart{Job: x.Name, Params: r.Values, Reason: reason})
	}
	b.out.Forgotten = b.out.Forgotten || !r.HasRun() && r.IsDated() && r.Date <= x.Forgotten
}

// giveUp records the slice's first obstacle. It returns false, because the step is not finished.
func (b *backfill) giveUp(format string, args ...any) bool {
	b.out.Obstacle = cmp.Or(b.out.Obstacle, fmt.Sprintf(format, args...))
	return false
}
