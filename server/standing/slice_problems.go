package standing

import (
	"maps"
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/standing/chain"
	"github.com/sheaf-run/agent/server/standing/trigger"
	"github.com/sheaf-run/agent/server/state"
)

// maxSliceBackoff is the longest time between two attempts to start a slice whose inputs are empty, invalid or unreadable.
const maxSliceBackoff = 10 * time.Minute

// sliceProblem is why one slice makes no progress. It holds up no other.
type sliceProblem struct {
	chain.Wait
	since time.Time

	// These are set if a start was tried. It is not tried again before retry, unless it would read other results.
	origin state.Lineage
	retry  time.Time
}

// problem returns why a slice makes no progress, or "". j may be nil. p.mu is held.
func (j *polledJob) problem(key string) string {
	switch {
	case j == nil:
	case j.problems[key] != nil:
		return j.problems[key].Reason
	case j.IsStalled() && (key == "" || j.Failing(time.Now())):
		return j.Status().Problem
	}
	return ""
}

// noteProblem records that a slice has a problem in this poll.
func (q *poll) noteProblem(wait chain.Wait) *sliceProblem {
	problem := &sliceProblem{Wait: wait, since: time.Now()}
	if old := q.oldProblems[wait.Slice.Key]; old != nil {
		problem.since = old.since
	}
	if q.problems == nil {
		q.problems = map[string]*sliceProblem{}
	}
	q.problems[wait.Slice.Key] = problem
	return problem
}

// noteFailedStep records that a step cannot start. It is tried again after as long as it has been failing.
func (q *poll) noteFailedStep(step *chain.Step, reason string, isBlocked bool) {
	problem := q.noteProblem(chain.Wait{Slice: step.Slice, Reason: reason, IsBlocked: isBlocked})
	delay := min(max(time.Since(problem.since), time.Second), maxSliceBackoff)
	if !q.spec.FollowsOnly() {
		delay = min(delay, max(time.Duration(q.spec.Trigger.Poll), time.Second))
	}
	problem.origin, problem.retry = step.Origin, time.Now().Add(delay)
}

// carryProblems retains the problems of the steps that would read the same results as before.
func (q *poll) carryProblems() {
	for _, step := range q.plan.Steps {
		if old := q.oldProblems[step.Slice.Key]; old != nil && !old.retry.IsZero() && maps.Equal(old.origin, step.Origin) {
			problem := q.noteProblem(old.Wait)
			problem.Slice, problem.origin, problem.retry = step.Slice, old.origin, old.retry
		}
	}
}

// recordProblem returns the command that brings the log up to date about one blocked slice, or nil.
func (q *poll) recordProblem() fsm.Body {
	command := func(s *state.Slice, isBlocked bool, reason string) fsm.Body {
		return &fsm.BlockSlice{Namespace: q.x.Namespace, Name: q.x.Name, Modified: q.x.Modified, Slice: fsm.NewSliceRecord(s.Values, nil),
			Blocked: isBlocked, Reason: reason}
	}
	for _, w := range q.plan.Waits {
		if w.Slice.Blocked != "" && q.problems[w.Slice.Key] == nil && (w.Reason != "" || !q.hasStep(w.Slice.Key)) {
			return command(w.Slice, false, "")
		}
	}
	var newest *state.Slice // that has run
	for i := len(q.x.Slices.All) - 1; i >= 0 && newest == nil; i-- {
		if s := q.x.Slices.All[i]; s.Last.Run != "" {
			newest = s
		}
	}
	for _, problem := range q.problems {
		due, reason := problem.since.Add(trigger.FailureThreshold), fsm.StoredReason(problem.Reason)
		isPassed := newest != nil && state.CompareSlices(newest, problem.Slice) > 0
		switch {
		case !problem.IsBlocked && !isPassed, problem.Slice.Blocked == reason:
		case time.Now().Before(due):
			q.alarms = append(q.alarms, due)
		default:
			return command(problem.Slice, true, reason)
		}
	}
	return nil
}

func (q *poll) hasStep(key string) bool {
	return slices.ContainsFunc(q.plan.Steps, func(s chain.Step) bool { return s.Slice.Key == key })
}
