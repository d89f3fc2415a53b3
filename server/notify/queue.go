// Package notify delivers webhook notifications about jobs. The state machine queues a notification for each event, the leader posts it,
// and the state machine deletes it once it is delivered. [Queue] schedules the attempts, without a clock or a network; [Poster] sends them.
package notify

import (
	"errors"
	"iter"
	"net/http"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

const (
	// initialBackoff is the delay after the first failed attempt. It doubles with every further failure, up to maxBackoff.
	initialBackoff = 2 * time.Second
	// maxBackoff is short enough that a receiver which works again soon learns what it missed.
	maxBackoff = 5 * time.Minute
	// maxAge is how long delivery is retried. After that the notification is stale.
	maxAge = 24 * time.Hour

	// maxRejections is how often a receiver may reject the body of a notification while later ones of its job wait for it. With the
	// backoff, this takes some minutes.
	maxRejections = 8

	// maxDelivered and maxProblems keep a command well below its maximum size: numbers have up to 10 bytes, problems 1 KiB.
	maxDelivered = 2000
	maxProblems  = 100
)

// Queue tracks the pending notifications and their earlier attempts. Times are cluster time in Unix milliseconds. A new leader begins with
// an empty queue, and retries everything immediately.
type Queue struct {
	entries   map[uint64]*entry
	order     []*entry // oldest first
	receivers map[receiver]*retryState
	delivered []uint64
	problems  []*fsm.NoticeProblem
}

// entry is a notification that the log still holds.
type entry struct {
	retryState
	notification *state.Notification
	receiver     *retryState // shared by all notifications for its receiver
	problem      string      // as recorded in the log, or about to be
	rejections   int         // responses that reject this notification, not the receiver
	done         bool        // delivered or dropped, but not yet confirmed in the log
}

// receiver identifies the receiver of notifications: everything in the same secret goes to the same URL.
type receiver struct{ namespace, secret string }

// stream identifies the notifications that arrive in order: those of one job for one receiver.
type stream struct {
	receiver
	job string
}

// retryState tracks consecutive failed attempts.
type retryState struct {
	failures int
	nextMs   int64
	inFlight bool // an attempt is in progress
}

func (a *retryState) recordFailure(nowMs int64, retryAfter time.Duration) {
	backoff := max(wait.Backoff(initialBackoff, maxBackoff, a.failures), retryAfter)
	a.failures++
	a.nextMs, a.inFlight = nowMs+backoff.Milliseconds(), false
}

// NewQueue returns an empty queue.
func NewQueue() *Queue {
	return &Queue{entries: map[uint64]*entry{}, receivers: map[receiver]*retryState{}}
}

func receiverKey(n *state.Notification) receiver { return receiver{n.Namespace, n.URLSecret} }

// Update loads the notifications of a newer state.
func (q *Queue) Update(notifications iter.Seq[*state.Notification]) {
	entries, receivers := make(map[uint64]*entry, len(q.entries)), map[receiver]*retryState{}
	for r, a := range q.receivers {
		if a.inFlight {
			receivers[r] = a
		}
	}
	q.order = nil
	for n := range notifications {
		if n.Abandoned {
			continue
		}
		w := q.entries[n.Number]
		if w == nil {
			w = &entry{problem: n.LastError}
		}
		r := receiverKey(n)
		if receivers[r] == nil {
			receivers[r] = q.receivers[r]
			if receivers[r] == nil {
				receivers[r] = &retryState{}
			}
		}
		w.notification, w.receiver = n, receivers[r]
		entries[n.Number] = w
		q.order = append(q.order, w)
	}
	q.entries, q.receivers = entries, receivers
}

// Next returns a notification to post now, or nil and how long to wait before the next call; 0 means until something changes. Each receiver
// gets one notification at a time, and those of a job in order. After a failure it gets one of another job next, so that a notification
// that it rejects does not delay other jobs.
func (q *Queue) Next(nowMs int64) (*state.Notification, time.Duration) {
	var best *entry
	var next int64
	for _, w := range q.heads(nowMs) {
		if w.inFlight || w.receiver.inFlight {
			continue
		}
		if dueMs := min(max(w.nextMs, w.receiver.nextMs), w.expiresMs()); dueMs > nowMs {
			if next == 0 || dueMs < next {
				next = dueMs
			}
			continue
		}
		if best == nil || w.failures < best.failures {
			best = w
		}
	}
	if best != nil {
		best.inFlight, best.receiver.inFlight = true, true
		return best.notification, 0
	}
	if next == 0 {
		return nil, 0
	}
	return nil, time.Duration(next-nowMs) * time.Millisecond
}

func (w *entry) expiresMs() int64 { return w.notification.QueuedMs + maxAge.Milliseconds() }

// heads returns the first notification of each stream, oldest first. It drops those that have expired, and those that were rejected too
// often and delay others.
func (q *Queue) heads(nowMs int64) []*entry {
	var heads []*entry
	index := map[stream]int{}
	for _, w := range q.order {
		if !w.done && !w.inFlight && nowMs >= w.expiresMs() {
			q.drop(w)
		}
		if w.done {
			continue
		}
		s := stream{receiverKey(w.notification), w.notification.Job}
		if i, found := index[s]; !found {
			index[s], heads = len(heads), append(heads, w)
		} else if head := heads[i]; !head.inFlight && head.rejections >= maxRejections {
			q.drop(head)
			heads[i] = w
		}
	}
	return heads
}

func (q *Queue) drop(w *entry) {
	if w.problem == "" {
		w.problem = "it was not delivered within a day"
	}
	w.done = true
	q.problems = append(q.problems, &fsm.NoticeProblem{Notice: w.notification.Number, Problem: w.problem, GaveUp: true})
}

// Delivered records that a receiver has accepted a notification.
func (q *Queue) Delivered(n *state.Notification) {
	if r := q.receivers[receiverKey(n)]; r != nil {
		*r = retryState{}
	}
	if w := q.entries[n.Number]; w != nil {
		w.done = true
	}
	q.delivered = append(q.delivered, n.Number)
}

// Failed records a failed attempt. The error is written to the log only if it has changed.
func (q *Queue) Failed(n *state.Notification, err error, nowMs int64) {
	response := &StatusError{}
	errors.As(err, &response)
	if r := q.receivers[receiverKey(n)]; r != nil {
		r.recordFailure(nowMs, response.RetryAfter)
	}
	w := q.entries[n.Number]
	if w == nil {
		return // dropped meanwhile, because too many are pending
	}
	w.recordFailure(nowMs, 0)
	switch response.Status {
	case http.StatusGone:
		w.problem = err.Error()
		q.drop(w)
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		w.rejections++
	}
	if problem := err.Error(); w.problem != problem {
		w.problem = problem
		q.problems = append(q.problems, &fsm.NoticeProblem{Notice: n.Number, Problem: problem})
	}
}

// Confirm returns the next command that reports attempts, or nil. The caller repeats it until the log has it.
func (q *Queue) Confirm() *fsm.ConfirmNotices {
	if len(q.delivered)+len(q.problems) == 0 {
		return nil
	}
	d, p := min(len(q.delivered), maxDelivered), min(len(q.problems), maxProblems)
	c := &fsm.ConfirmNotices{Delivered: q.delivered[:d:d], Problems: q.problems[:p:p]}
	q.delivered, q.problems = q.delivered[d:], q.problems[p:]
	return c
}
