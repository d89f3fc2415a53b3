// Package trigger decides when the data of standing jobs are looked at, and when a change starts a run. It is pure: the leader
// passes the time and the digests that it saw, and the log makes sure that each change starts one run.
package trigger

import (
	"hash/fnv"
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// patience is how much longer than settle a start waits at most while the data keep changing.
	patience = 10
	// FirstLook is the delay after a submission: a run that its user starts together with the job comes first.
	FirstLook = 2 * time.Second
	// newLeader is the time in which a new leader looks at all jobs, since it does not know when the previous one did.
	newLeader = time.Minute
	// newResults is the same for jobs that only wait for results of other jobs: these lie in the cluster.
	newResults = 5 * time.Second
	// firstRetry is the pause after a look that failed. It doubles each time, up to longestRetry or the job's own interval.
	firstRetry   = time.Second
	longestRetry = 10 * time.Minute
	// toRecord is how long all looks must have failed before the log records it: a restarted node or server is no news.
	toRecord = time.Minute
)

// Job is a leader's memory of a standing job with a trigger.
type Job struct {
	Version uint64 // of the standing job, to which the settings belong
	poll    time.Duration
	settle  time.Duration
	results bool   // every input that starts the job is the result of another job
	phase   uint64 // spreads the looks at jobs with the same interval

	next    time.Time // when to look; the zero time waits for an event
	looked  time.Time
	data    []state.InputDigest // seen by the latest look, if they differ from those of the latest start
	since   time.Time           // how long they are the same
	changed time.Time           // when they first differed
	problem string              // why the latest look was in vain
	failed  time.Time           // when the looks began to fail
	retry   time.Duration
	told    string // the reason that the log has recorded since then

	firstStamped map[string][]byte // by input: see differs
}

// New returns the memory of a job that was just submitted, or of one that a new leader finds.
func New(x *state.Standing, job *sheaf.Job, submitted bool, now time.Time) *Job {
	h := fnv.New64a()
	_, _ = h.Write([]byte(x.Namespace + "\x00" + x.Name)) // never fails
	j := &Job{phase: h.Sum64(), firstStamped: map[string][]byte{}}
	j.Change(x, job)
	switch {
	case submitted:
		j.next = now.Add(FirstLook)
	case j.results:
		j.next = j.slot(now, newResults)
	default:
		j.next = j.slot(now, min(j.poll, newLeader))
	}
	return j
}

// Change takes over the settings of a changed job.
func (j *Job) Change(x *state.Standing, job *sheaf.Job) {
	j.Version, j.poll, j.settle = x.Version, max(time.Duration(job.Trigger.Poll), time.Second), time.Duration(job.Trigger.Settle)
	j.results = !slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool {
		_, _, result := sheaf.CutResult(in.Source)
		return !result && slices.Contains(job.Trigger.OnChange, in.Name)
	})
}

// slot returns the next of the job's own times to look, which are every apart. Jobs with the same interval are spread over it in
// the same way under each leader.
func (j *Job) slot(now time.Time, every time.Duration) time.Time {
	offset := time.Duration(j.phase % uint64(every))
	since := (time.Duration(now.UnixNano()) - offset) % every
	return now.Add(every - since)
}

// Next returns when to look; the zero time if only an event can change anything.
func (j *Job) Next() time.Time { return j.next }

// Wake makes the job due at a time, unless it is due earlier: something happened on which it may have waited.
func (j *Job) Wake(at time.Time) {
	if j.next.IsZero() || at.Before(j.next) {
		j.next = at
	}
}

// Delay makes the job due soon, but not before a start by its user has reached the log.
func (j *Job) Delay(now time.Time) { j.next = now.Add(FirstLook) }

// Rest waits for an event: the job is paused.
func (j *Job) Rest() { j.next, j.problem = time.Time{}, "" }

// regularly plans the next look without a reason to look earlier.
func (j *Job) regularly(now time.Time) {
	j.next = time.Time{}
	if !j.results {
		j.next = j.slot(now, j.poll)
	}
}

// Saw takes the data that a look found, and reports whether to start a run on them. busy says that a run of the job is
// unfinished: the next one follows it.
func (j *Job) Saw(x *state.Standing, data []state.InputDigest, busy bool, now time.Time) (start bool) {
	j.looked = now
	j.regularly(now)
	if !j.differs(x, data) {
		j.Started()
		return false
	}
	if j.changed.IsZero() {
		j.changed = now
	}
	if !slices.EqualFunc(j.data, data, sameDigest) {
		j.data, j.since = data, now
	}
	if settled := j.settled(); now.Before(settled) {
		j.Wake(settled)
		j.calm()
		return false
	}
	return !busy
}

// Started notes that a run was started on the data.
func (j *Job) Started() {
	j.data, j.changed = nil, time.Time{}
	j.calm()
}

// calm forgets failures.
func (j *Job) calm() { j.problem, j.failed, j.retry, j.told = "", time.Time{}, 0, "" }

// Pending reports whether the data changed since the latest start.
func (j *Job) Pending() bool { return !j.changed.IsZero() }

// settled returns when the changed data may start a run.
func (j *Job) settled() time.Time {
	quiet, last := j.since.Add(j.settle), j.changed.Add(patience*j.settle)
	if last.Before(quiet) {
		return last
	}
	return quiet
}

func sameDigest(a, b state.InputDigest) bool {
	return a.Input == b.Input && string(a.Digest) == string(b.Digest)
}

// Waits notes that there is nothing to start on yet: a result of another job is missing, or no file matches.
func (j *Job) Waits(why string, now time.Time) {
	j.calm()
	j.looked, j.problem = now, why
	j.regularly(now)
}

// Failed notes that a look or a start failed. It reports whether the log should record the reason.
func (j *Job) Failed(why string, now time.Time) (record bool) {
	if j.failed.IsZero() {
		j.failed = now
	}
	j.looked, j.problem = now, why
	j.retry = min(max(2*j.retry, firstRetry), max(j.poll, longestRetry))
	j.next = now.Add(j.retry)
	if !j.Failing(now) || j.told == why {
		return false
	}
	j.told = why
	return true
}

// Failing reports whether the looks have failed for so long that it is no passing outage.
func (j *Job) Failing(now time.Time) bool { return !j.failed.IsZero() && now.Sub(j.failed) >= toRecord }

// Watch describes the memory for people.
func (j *Job) Watch() *sheaf.Watch {
	w := &sheaf.Watch{Problem: j.problem, Looked: shown(j.looked), Next: shown(j.next)}
	if !j.changed.IsZero() && j.problem == "" {
		w.Changed = shown(j.changed)
	}
	return w
}

func shown(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC().Round(0)
	return &t
}
