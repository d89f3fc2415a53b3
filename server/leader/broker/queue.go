package broker

import (
	"cmp"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// leaseTimeout is how long an evaluator may hold a lease. An evaluation takes milliseconds; a stalled
	// disk may hold up its plan for seconds.
	leaseTimeout = 30 * time.Second
	// minBackoff and maxBackoff limit the delay after a failed evaluation.
	minBackoff = 250 * time.Millisecond
	maxBackoff = 30 * time.Second
	// maxNacks is how many failures in a row set an evaluation aside, until something happens to its run or deadRetryDelay
	// has passed.
	maxNacks       = 8
	deadRetryDelay = 5 * time.Minute
	// weightFloor is added to a priority to get its weight, so that priority 100 gets about ten times as much as
	// priority 1, not a hundred times.
	weightFloor = 10
)

// Share is the namespace that an evaluation is charged to, and its priority.
type Share struct {
	Namespace string
	Priority  int // 1..100
}

// Lease is the right to evaluate a run. It becomes invalid when it is returned or expires, or when the term ends.
type Lease struct {
	Run    sheaf.RunID
	number uint64
}

// DeadEvaluation is an evaluation that was set aside.
type DeadEvaluation struct {
	Run   sheaf.RunID
	Nacks int
	Cause string
}

// evaluation is the only evaluation of a run. It is idle, queued or leased. A queued one first waits for its time, then
// for its turn.
type evaluation struct {
	run         sheaf.RunID
	weight      Share
	queued      bool
	requeue     bool      // something happened while it was leased
	requeueAt   time.Time // the earliest later evaluation that was requested while it was leased; zero if there is none
	lease       uint64    // 0 if not leased
	notBefore   time.Time // while queued; zero means immediately
	nacks       int
	cause       string // of the last nack
	dead        bool
	virtualTime float64 // the run's virtual time within its namespace
	version     uint64  // of its newest entry in a heap; older ones are stale
}

// namespace is a namespace with its virtual time: the work that it was given, divided by weight.
type namespace struct {
	name        string
	virtualTime float64
	floor       float64 // virtual time of the run last handed out: other runs start there, not at 0
	evaluations int
	ready       entryHeap // queued evaluations that are due, by virtual time
}

// Queue is the pure core. It holds at most one evaluation per run, and hands them out fairly. Each namespace, and
// within it each run, is charged for its placements by weight, and the one that was given the least is next. A Queue
// has no clock and no lock. The cost of a step grows with the logarithm of the number of runs, plus the number of
// namespaces.
type Queue struct {
	evaluations map[sheaf.RunID]*evaluation
	namespaces  map[string]*namespace
	timers      entryHeap // leases, and queued evaluations that are not due yet, by time
	floor       float64   // virtual time of the namespace last handed out
	sequence    uint64    // number of leases and versions so far
}

// NewQueue returns an empty queue.
func NewQueue() *Queue {
	return &Queue{evaluations: map[sheaf.RunID]*evaluation{}, namespaces: map[string]*namespace{}}
}

// Enqueue requests an evaluation of a run. If one is queued already, that is enough; if one is leased, another
// follows. An evaluation that was set aside is queued again.
func (q *Queue) Enqueue(run sheaf.RunID, weight Share) { q.enqueue(run, weight, time.Time{}) }

// EnqueueAt is like Enqueue, but for a later time. An evaluation that is already queued for an earlier time stays.
func (q *Queue) EnqueueAt(run sheaf.RunID, weight Share, notBefore time.Time) {
	q.enqueue(run, weight, notBefore)
}

func (q *Queue) enqueue(run sheaf.RunID, weight Share, notBefore time.Time) {
	t := q.evaluations[run]
	if t == nil {
		s := q.namespaces[weight.Namespace]
		if s == nil {
			s = &namespace{name: weight.Namespace, virtualTime: q.floor}
			q.namespaces[weight.Namespace] = s
		}
		s.evaluations++
		t = &evaluation{run: run, weight: weight}
		q.evaluations[run] = t
	}
	t.weight.Priority = weight.Priority
	switch {
	case t.lease != 0 && notBefore.IsZero():
		t.requeue = true
		return
	case t.lease != 0:
		if t.requeueAt.IsZero() || notBefore.Before(t.requeueAt) {
			t.requeueAt = notBefore
		}
		return
	case t.nacks > 0 && !t.dead: // its backoff still applies
		return
	case t.queued && !t.dead && !t.notBefore.After(notBefore):
		return
	}
	if t.dead {
		t.dead, t.nacks = false, 0
	}
	q.push(t, notBefore)
}

// push queues an evaluation for a time; zero means now.
func (q *Queue) push(t *evaluation, notBefore time.Time) {
	t.queued, t.notBefore = true, notBefore
	q.sequence++
	t.version = q.sequence
	if !notBefore.IsZero() {
		q.timers.push(entry{due: notBefore, run: t.run, version: t.version})
		return
	}
	s := q.namespaces[t.weight.Namespace]
	if len(s.ready) == 0 {
		s.virtualTime = max(s.virtualTime, q.floor)
	}
	t.virtualTime = max(t.virtualTime, s.floor)
	s.ready.push(entry{virtualTime: t.virtualTime, run: t.run, version: t.version})
}

// Forget drops a run's evaluation. A lease on it becomes invalid.
func (q *Queue) Forget(run sheaf.RunID) {
	t := q.evaluations[run]
	if t == nil {
		return
	}
	delete(q.evaluations, run)
	s := q.namespaces[t.weight.Namespace]
	if s.evaluations--; s.evaluations == 0 {
		delete(q.namespaces, s.name)
	}
}

// Next leases the evaluation whose turn it is. If there is none, wake is when the next one becomes due by itself;
// zero means never.
func (q *Queue) Next(now time.Time) (l Lease, ok bool, wake time.Time) {
	for len(q.timers) > 0 {
		e := q.timers[0]
		t := q.evaluations[e.run]
		if t == nil || t.version != e.version {
			q.timers.pop()
			continue
		}
		if e.due.After(now) {
			wake = e.due
			break
		}
		q.timers.pop()
		if t.lease != 0 {
			q.fail(t, now, "the evaluator did not respond")
		} else {
			t.dead = false
			q.push(t, time.Time{})
		}
	}
	var best *namespace
	for _, s := range q.namespaces {
		for len(s.ready) > 0 {
			if t := q.evaluations[s.ready[0].run]; t != nil && t.version == s.ready[0].version {
				break
			}
			s.ready.pop()
		}
		if len(s.ready) > 0 && (best == nil || cmp.Or(cmp.Compare(s.virtualTime, best.virtualTime), cmp.Compare(s.name, best.name)) < 0) {
			best = s
		}
	}
	if best == nil {
		return Lease{}, false, wake
	}
	t := q.evaluations[best.ready.pop().run]
	q.floor, best.floor = max(q.floor, best.virtualTime), max(best.floor, t.virtualTime)
	q.sequence++
	t.lease, t.version = q.sequence, q.sequence
	t.queued, t.requeue, t.requeueAt = false, false, time.Time{}
	q.timers.push(entry{due: now.Add(leaseTimeout), run: t.run, version: t.version})
	return Lease{t.run, t.lease}, true, time.Time{}
}

// Ack ends an evaluation that placed that many executions. It charges them to the run and its namespace.
func (q *Queue) Ack(l Lease, placed int) {
	t := q.lookupLease(l)
	if t == nil {
		return
	}
	// An evaluation costs something too, so that a run that can place nothing does not stay first forever.
	cost := float64(placed+1) / float64(weightFloor+t.weight.Priority)
	t.virtualTime += cost
	q.namespaces[t.weight.Namespace].virtualTime += cost
	t.lease, t.version, t.nacks, t.cause = 0, 0, 0, ""
	if t.requeue || !t.requeueAt.IsZero() {
		if t.requeue {
			t.requeueAt = time.Time{}
		}
		q.push(t, t.requeueAt)
	}
}

// Nack ends a failed evaluation. The run is evaluated again after a backoff.
func (q *Queue) Nack(l Lease, now time.Time, cause string) {
	if t := q.lookupLease(l); t != nil {
		q.fail(t, now, cause)
	}
}

func (q *Queue) fail(t *evaluation, now time.Time, cause string) {
	t.lease, t.cause = 0, cause
	t.nacks++
	backoff := wait.Backoff(minBackoff, maxBackoff, t.nacks-1)
	if t.nacks >= maxNacks {
		t.dead, backoff = true, deadRetryDelay
	}
	q.push(t, now.Add(backoff))
}

func (q *Queue) lookupLease(l Lease) *evaluation {
	if t := q.evaluations[l.Run]; t != nil && l.number != 0 && t.lease == l.number {
		return t
	}
	return nil
}

// Dead returns the evaluations that were set aside.
func (q *Queue) Dead() []DeadEvaluation {
	var f []DeadEvaluation
	for _, t := range q.evaluations {
		if t.dead {
			f = append(f, DeadEvaluation{t.run, t.nacks, t.cause})
		}
	}
	return f
}

// Evaluations returns all evaluations by run, except for runs that need nothing.
func (q *Queue) Evaluations() []sheaf.Evaluation {
	all := make([]sheaf.Evaluation, 0, len(q.evaluations))
	for _, t := range q.evaluations {
		e := sheaf.Evaluation{Run: t.run, Namespace: t.weight.Namespace, Priority: t.weight.Priority, Failures: t.nacks, Cause: t.cause}
		switch {
		case t.lease != 0:
			e.Status = sheaf.EvaluationRunning
		case !t.queued:
			continue
		case t.dead:
			e.Status = sheaf.EvaluationAside
		case t.nacks > 0:
			e.Status = sheaf.EvaluationFailing
		case !t.notBefore.IsZero():
			e.Status = sheaf.EvaluationWaiting
		default:
			e.Status = sheaf.EvaluationQueued
		}
		if t.queued && !t.notBefore.IsZero() {
			notBefore := t.notBefore.UTC()
			e.Due = &notBefore
		}
		all = append(all, e)
	}
	slices.SortFunc(all, func(a, b sheaf.Evaluation) int { return cmp.Compare(a.Run, b.Run) })
	return all
}

// LastError returns why the last evaluation of a run failed, or "" if it did not.
func (q *Queue) LastError(run sheaf.RunID) string {
	if t := q.evaluations[run]; t != nil {
		return t.cause
	}
	return ""
}
