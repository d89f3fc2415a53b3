package retention

import (
	"bytes"
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// jobKey identifies a job with keep. The zero value stands for all other jobs.
type jobKey struct{ namespace, name string }

// keepJSON starts the setting in the JSON form of a job. It may appear elsewhere in a job, which does no harm.
var keepJSON = []byte(`"keep":`)

// anyJobHasKeep reports whether a job in the state may have keep.
func anyJobHasKeep(snap *state.Snapshot) bool {
	for r := range snap.Runs() {
		if r.Job.Keep > 0 {
			return true
		}
	}
	for x := range snap.AllStanding() {
		if bytes.Contains(x.JobJSON, keepJSON) {
			return true
		}
	}
	return false
}

// JobSubmitted detects the first job with keep. jobJSON may be nil.
func (r *Reaper) JobSubmitted(jobJSON []byte) {
	if bytes.Contains(jobJSON, keepJSON) && !r.anyKeep.Swap(true) {
		r.Wake()
	}
}

// takeExpired takes the next batch of expired runs from the history.
func (r *Reaper) takeExpired() ([]sheaf.RunID, time.Duration) {
	if !r.anyKeep.Load() {
		return r.history.takeExpired(r.Clock.NowMs(), batchSize)
	}
	snap := r.Snapshot()
	keeps := map[jobKey]int{}
	return r.history.takeExpiredByJob(r.Clock.NowMs(), batchSize, func(id sheaf.RunID) (jobKey, int) {
		run := snap.Run(id)
		if run == nil {
			return jobKey{}, 0
		}
		job := jobKey{run.Job.Namespace, run.Job.Name}
		keep, ok := keeps[job]
		if !ok {
			keep = snap.Keep(job.namespace, job.name)
			keeps[job] = keep
		}
		return job, keep
	})
}

// takeExpiredByJob is like takeExpired when some jobs have keep: the newest runs of such a job stay however old they are, and its other
// runs expire. They do not count towards MaxRuns. lookup returns the job of a run and its keep, or 0.
func (h *history) takeExpiredByJob(
	nowMs int64, limit int, lookup func(sheaf.RunID) (jobKey, int),
) (runs []sheaf.RunID, next time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.order = slices.DeleteFunc(h.order, h.stale)
	jobs, maxRuns, count := make([]jobKey, len(h.order)), map[jobKey]int{{}: h.MaxRuns}, map[jobKey]int{}
	for i, f := range h.order {
		if job, keep := lookup(f.id); keep > 0 {
			jobs[i], maxRuns[job] = job, keep
		}
		count[jobs[i]]++
	}
	for i, f := range h.order {
		job, ttl := jobs[i], h.MaxAge
		switch hasKeep, tooMany := job != (jobKey{}), count[job] > maxRuns[job]; {
		case hasKeep && tooMany:
			ttl = h.MinAge
		case hasKeep:
			continue
		case tooMany:
			ttl = min(ttl, h.MinAge)
		}
		if left := ttl - h.gap.Age(nowMs, f.endedMs); left > 0 {
			next = scheduler.Sooner(next, left)
			continue
		}
		if len(runs) == limit {
			break
		}
		count[job]--
		delete(h.endedMs, f.id)
		runs = append(runs, f.id)
	}
	return runs, next
}
