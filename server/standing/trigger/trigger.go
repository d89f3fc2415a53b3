// Package trigger decides when the inputs of standing jobs are polled, and when a change starts a run. It is pure: the leader
// passes the time and the digests that it found, and the log makes sure that each change starts one run.
package trigger

import (
	"cmp"
	"hash/fnv"
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxSettleFactor is how many times the settle time a start waits at most while the data keep changing.
	maxSettleFactor = 10
	// defaultQuiet is how long files must stay the same if the job states neither settle nor a marker, or poll if that is shorter.
	defaultQuiet = 5 * time.Second
	// InitialDelay is the delay after a submission: a run that its user starts together with the job comes first.
	InitialDelay = 2 * time.Second
	// leaderPollWindow is the time in which a new leader polls all jobs, since it does not know when the previous one did.
	leaderPollWindow = time.Minute
	// resultsPollWindow is the same for jobs that only wait for results of other jobs: these are stored in the cluster.
	resultsPollWindow = 5 * time.Second
	// minBackoff is the delay after a failed poll. It doubles each time, up to maxBackoff or the job's own interval.
	minBackoff = time.Second
	maxBackoff = 10 * time.Minute
	// FailureThreshold is how long all polls must have failed before the log records it: the restart of a node or server is not worth
	// recording.
	FailureThreshold = time.Minute
)

// Job is a leader's state of a standing job with a trigger.
type Job struct {
	Version     uint64 // of the standing job, to which the settings belong
	poll        time.Duration
	settle      time.Duration
	hasMarker   bool
	resultsOnly bool   // every input that starts the job is the result of another job
	phase       uint64 // spreads the polls of jobs with the same interval

	next          time.Time // when to poll; the zero time waits for an event
	lastPoll      time.Time
	data          []state.InputDigest // found by the latest poll, if they differ from those of the latest start
	stableSince   time.Time           // when they last changed
	changedAt     time.Time           // when they first differed
	restlessSince time.Time           // when the changes began after which they have not settled yet
	problem       string              // why the latest poll started nothing
	failingSince  time.Time           // when the polls began to fail
	backoff       time.Duration
	loggedProblem string    // the reason that the log has recorded since then
	waits         string    // why newer results of other jobs are not read yet
	blockedSince  time.Time // when no work was under way anymore to end that wait

	firstStamped map[string][]byte // by input: see differs
}

// New returns the state of a job that was just submitted, or of one that a new leader finds.
func New(x *state.Standing, job *sheaf.Job, submitted bool, now time.Time) *Job {
	h := fnv.New64a()
	_, _ = h.Write([]byte(x.Namespace + "\x00" + x.Name)) // never fails
	j := &Job{phase: h.Sum64(), firstStamped: map[string][]byte{}}
	j.Update(x, job)
	switch {
	case submitted:
		j.next = now.Add(InitialDelay)
	case j.resultsOnly:
		j.next = j.nextSlot(now, resultsPollWindow)
	default:
		j.next = j.nextSlot(now, min(j.poll, leaderPollWindow))
	}
	return j
}

// Update applies the settings of a changed job.
func (j *Job) Update(x *state.Standing, job *sheaf.Job) {
	j.Version, j.poll, j.settle = x.Version, max(time.Duration(job.Trigger.Poll), time.Second), time.Duration(job.Trigger.Settle)
	j.resultsOnly, j.hasMarker = job.FollowsOnly(), job.Trigger.When != ""
}

// nextSlot returns the next of the job's own times to poll, which are interval apart. Jobs with the same interval are spread over it in
// the same way under each leader.
func (j *Job) nextSlot(now time.Time, interval time.Duration) time.Time {
	offset := time.Duration(j.phase % uint64(interval))
	since := (time.Duration(now.UnixNano()) - offset) % interval
	return now.Add(interval - since)
}

// Next returns when to poll; the zero time if only an event can change anything.
func (j *Job) Next() time.Time { return j.next }

// Wake makes the job due at a time, unless it is due earlier: something happened on which it may have waited.
func (j *Job) Wake(t time.Time) {
	if j.next.IsZero() || t.Before(j.next) {
		j.next = t
	}
}

// Delay makes the job due soon, but not before a start by its user has reached the log.
func (j *Job) Delay(now time.Time) { j.next = now.Add(InitialDelay) }

// Suspend waits for an event: the job is paused.
func (j *Job) Suspend() {
	j.next, j.problem = time.Time{}, ""
	j.waits, j.blockedSince = "", time.Time{}
}

// scheduleNext schedules the next regular poll.
func (j *Job) scheduleNext(now time.Time) {
	j.next = time.Time{}
	if !j.resultsOnly {
		j.next = j.nextSlot(now, j.poll)
	}
}

// Observe records the data that a poll found, and reports whether to start a run on them. before are those of the last run.
// isPoll says that only a change of the job's own files would be the reason. busy says that a run of the job is unfinished: the next one
// follows it.
func (j *Job) Observe(before, data []state.InputDigest, isPoll, busy bool, now time.Time) (start bool) {
	j.lastPoll = now
	j.scheduleNext(now)
	if !j.differs(before, data) {
		j.Started()
		return false
	}
	if j.changedAt.IsZero() {
		j.changedAt = now
	}
	if !slices.EqualFunc(j.data, data, sameDigest) {
		j.data, j.stableSince, j.restlessSince = data, now, cmp.Or(j.restlessSince, now)
	}
	quiet, limit := j.settleDelays(isPoll)
	settled, last := j.stableSince.Add(quiet), j.restlessSince.Add(limit)
	if !now.Before(settled) {
		j.restlessSince = time.Time{}
	} else if now.Before(last) {
		j.Wake(settled)
		j.Wake(last)
		j.clearFailures()
		return false
	}
	return !busy
}

// Started records that a run was started on the data.
func (j *Job) Started() {
	j.data, j.changedAt, j.restlessSince = nil, time.Time{}, time.Time{}
	j.clearFailures()
}

// clearFailures forgets failures.
func (j *Job) clearFailures() {
	j.problem, j.failingSince, j.backoff, j.loggedProblem = "", time.Time{}, 0, ""
}

// Pending reports whether the data changed since the latest start.
func (j *Job) Pending() bool { return !j.changedAt.IsZero() }

// settleDelays returns how long changed data must stay the same before they start a run, and how long a start waits for that at most.
func (j *Job) settleDelays(isPoll bool) (quiet, limit time.Duration) {
	if j.settle == 0 && isPoll && !j.hasMarker && !j.resultsOnly { // nothing else shows that a file is whole
		return min(j.poll, defaultQuiet), maxSettleFactor * j.poll
	}
	return j.settle, maxSettleFactor * j.settle
}

func sameDigest(a, b state.InputDigest) bool {
	return a.Input == b.Input && string(a.Digest) == string(b.Digest)
}

// NotReady records that there is nothing to start on yet: a result of another job is missing, or no file matches.
func (j *Job) NotReady(reason string, now time.Time) {
	j.clearFailures()
	j.lastPoll, j.problem = now, reason
	j.scheduleNext(now)
}

// Failed records that a poll or a start failed. It reports whether the log should record the reason.
func (j *Job) Failed(reason string, now time.Time) (record bool) {
	if j.failingSince.IsZero() {
		j.failingSince = now
	}
	j.lastPoll, j.problem = now, reason
	j.backoff = min(max(2*j.backoff, minBackoff), max(j.poll, maxBackoff))
	j.next = now.Add(j.backoff)
	if !j.Failing(now) && j.backoff > FailureThreshold { // events have caused many polls, and the record must not wait for that
		j.next = j.failingSince.Add(FailureThreshold)
	}
	if !j.Failing(now) || j.loggedProblem == reason {
		return false
	}
	j.loggedProblem = reason
	return true
}

// Failing reports whether the polls have failed for too long to be a transient outage.
func (j *Job) Failing(now time.Time) bool {
	return !j.failingSince.IsZero() && now.Sub(j.failingSince) >= FailureThreshold
}

// SetWait records why the job does not read newer results of other jobs; "" if it does. blocked says that no work under way will change
// that. It then returns when the log should record the reason.
func (j *Job) SetWait(reason string, blocked bool, now time.Time) (recordAt time.Time) {
	j.waits = reason
	if !blocked {
		j.blockedSince = time.Time{}
	} else if j.blockedSince.IsZero() {
		j.blockedSince = now
	}
	return j.blockedSince.Add(FailureThreshold)
}

// IsBlocked reports whether the latest wait was one that blocks the job.
func (j *Job) IsBlocked() bool { return !j.blockedSince.IsZero() }

// IsStalled reports whether the job is blocked, or its latest poll has failed or found nothing to start on.
func (j *Job) IsStalled() bool { return j.IsBlocked() || j.problem != "" }

// Status describes the state for users.
func (j *Job) Status() *sheaf.Watch {
	w := &sheaf.Watch{Problem: cmp.Or(j.problem, j.waits), Looked: optionalTime(j.lastPoll), Next: optionalTime(j.next)}
	if !j.changedAt.IsZero() && j.problem == "" {
		w.Changed = optionalTime(j.changedAt)
	}
	return w
}

func optionalTime(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC().Round(0)
	return &t
}
