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

// Weight is the namespace that an evaluation is charged to, and its priority.
type Weight struct {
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
	weight      Weight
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
func (q *Queue) Enqueue(run sheaf.RunID, weight Weight) { q.enqueue(run, weight, time.Time{}) }

// EnqueueAt is like Enqueue, but for a later time. An evaluation that is already queued for an earlier time stays.
func (q *Queue) EnqueueAt(run sheaf.RunID, weight Weight, notBefore time.Time) {
	q.enqueue(run, weight, notBefore)
}

func (q *Queue) enqueue(run sheaf.RunID, weight Weight, notBefore time.Time) {
	eval := q.evaluations[run]
	if eval == nil {
		ns := q.namespaces[weight.Namespace]
		if ns == nil {
			ns = &namespace{name: weight.Namespace, virtualTime: q.floor}
			q.namespaces[weight.Namespace] = ns
		}
		ns.evaluations++
		eval = &evaluation{run: run, weight: weight}
		q.evaluations[run] = eval
	}
	eval.weight.Priority = weight.Priority
	switch {
	case eval.lease != 0 && notBefore.IsZero():
		eval.requeue = true
		return
	case eval.lease != 0:
		if eval.requeueAt.IsZero() || notBefore.Before(eval.requeueAt) {
			eval.requeueAt = notBefore
		}
		return
	case eval.nacks > 0 && !eval.dead: // its backoff still applies
		return
	case eval.queued && !eval.dead && !eval.notBefore.After(notBefore):
		return
	}
	if eval.dead {
		eval.dead, eval.nacks = false, 0
	}
	q.push(eval, notBefore)
}

// push queues an evaluation for a time; zero means now.
func (q *Queue) push(eval *evaluation, notBefore time.Time) {
	eval.queued, eval.notBefore = true, notBefore
	q.sequence++
	eval.version = q.sequence
	if !notBefore.IsZero() {
		q.timers.push(entry{due: notBefore, run: eval.run, version: eval.version})
		return
	}
	ns := q.namespaces[eval.weight.Namespace]
	if len(ns.ready) == 0 {
		ns.virtualTime = max(ns.virtualTime, q.floor)
	}
	eval.virtualTime = max(eval.virtualTime, ns.floor)
	ns.ready.push(entry{virtualTime: eval.virtualTime, run: eval.run, version: eval.version})
}

// Forget drops a run's evaluation. A lease on it becomes invalid.
func (q *Queue) Forget(run sheaf.RunID) {
	eval := q.evaluations[run]
	if eval == nil {
		return
	}
	delete(q.evaluations, run)
	ns := q.namespaces[eval.weight.Namespace]
	ns.evaluations--
	if ns.evaluations == 0 {
		delete(q.namespaces, ns.name)
	}
}

// Next leases the evaluation whose turn it is. If there is none, wake is when the next one becomes due by itself;
// zero means never.
func (q *Queue) Next(now time.Time) (l Lease, ok bool, wake time.Time) {
	for len(q.timers) > 0 {
		e := q.timers[0]
		eval := q.evaluations[e.run]
		if eval == nil || eval.version != e.version {
			q.timers.pop()
			continue
		}
		if e.due.After(now) {
			wake = e.due
			break
		}
		q.timers.pop()
		if eval.lease != 0 {
			q.fail(eval, now, "the evaluator did not respond")
		} else {
			eval.dead = false
			q.push(eval, time.Time{})
		}
	}
	var best *namespace
	for _, ns := range q.namespaces {
		for len(ns.ready) > 0 {
			if eval := q.evaluations[ns.ready[0].run]; eval != nil && eval.version == ns.ready[0].version {
				break
			}
			ns.ready.pop()
		}
		if len(ns.ready) > 0 &&
			(best == nil || cmp.Or(cmp.Compare(ns.virtualTime, best.virtualTime), cmp.Compare(ns.name, best.name)) < 0) {
			best = ns
		}
	}
	if best == nil {
		return Lease{}, false, wake
	}
	eval := q.evaluations[best.ready.pop().run]
	q.floor, best.floor = max(q.floor, best.virtualTime), max(best.floor, eval.virtualTime)
	q.sequence++
	eval.lease, eval.version = q.sequence, q.sequence
	eval.queued, eval.requeue, eval.requeueAt = false, false, time.Time{}
	q.timers.push(entry{due: now.Add(leaseTimeout), run: eval.run, version: eval.version})
	return Lease{eval.run, eval.lease}, true, time.Time{}
}

// Ack ends an evaluation that placed that many executions. It charges them to the run and its namespace.
func (q *Queue) Ack(l Lease, placed int) {
	eval := q.lookupLease(l)
	if eval == nil {
		return
	}
	// An evaluation costs something too, so that a run that can place nothing does not stay first forever.
	cost := float64(placed+1) / float64(weightFloor+eval.weight.Priority)
	eval.virtualTime += cost
	q.namespaces[eval.weight.Namespace].virtualTime += cost
	eval.lease, eval.version, eval.nacks, eval.cause = 0, 0, 0, ""
	if eval.requeue || !eval.requeueAt.IsZero() {
		if eval.requeue {
			eval.requeueAt = time.Time{}
		}
		q.push(eval, eval.requeueAt)
	}
}

// Nack ends a failed evaluation. The run is evaluated again after a backoff.
func (q *Queue) Nack(l Lease, now time.Time, cause string) {
	if eval := q.lookupLease(l); eval != nil {
		q.fail(eval, now, cause)
	}
}

func (q *Queue) fail(eval *evaluation, now time.Time, cause string) {
	eval.lease, eval.cause = 0, cause
	eval.nacks++
	backoff := wait.Backoff(minBackoff, maxBackoff, eval.nacks-1)
	if eval.nacks >= maxNacks {
		eval.dead, backoff = true, deadRetryDelay
	}
	q.push(eval, now.Add(backoff))
}

func (q *Queue) lookupLease(l Lease) *evaluation {
	if eval := q.evaluations[l.Run]; eval != nil && l.number != 0 && eval.lease == l.number {
		return eval
	}
	return nil
}

// Dead returns the evaluations that were set aside.
func (q *Queue) Dead() []DeadEvaluation {
	var dead []DeadEvaluation
	for _, eval := range q.evaluations {
		if eval.dead {
			dead = append(dead, DeadEvaluation{eval.run, eval.nacks, eval.cause})
		}
	}
	return dead
}

// Evaluations returns all evaluations by run, except for runs that need nothing.
func (q *Queue) Evaluations() []sheaf.Evaluation {
	all := make([]sheaf.Evaluation, 0, len(q.evaluations))
	for _, eval := range q.evaluations {
		e := sheaf.Evaluation{Run: eval.run, Namespace: eval.weight.Namespace, Priority: eval.weight.Priority, Failures: eval.nacks,
			Cause: eval.cause}
		switch {
		case eval.lease != 0:
			e.Status = sheaf.EvaluationRunning
		case !eval.queued:
			continue
		case eval.dead:
			e.Status = sheaf.EvaluationAside
		case eval.nacks > 0:
			e.Status = sheaf.EvaluationFailing
		case !eval.notBefore.IsZero():
			e.Status = sheaf.EvaluationWaiting
		default:
			e.Status = sheaf.EvaluationQueued
		}
		if eval.queued && !eval.notBefore.IsZero() {
			notBefore := eval.notBefore.UTC()
			e.Due = &notBefore
		}
		all = append(all, e)
	}
	slices.SortFunc(all, func(a, b sheaf.Evaluation) int { return cmp.Compare(a.Run, b.Run) })
	return all
}

// LastError returns why the last evaluation of a run failed, or "" if it did not.
func (q *Queue) LastError(run sheaf.RunID) string {
	if eval := q.evaluations[run]; eval != nil {
		return eval.cause
	}
	return ""
}
