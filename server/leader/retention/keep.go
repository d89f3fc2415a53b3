package retention

import (
	"bytes"
	"maps"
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
	snap, anyKeep, namespaces := r.Snapshot(), r.anyKeep.Load(), 0
	for range snap.Namespaces() {
		namespaces++
	}
	if !anyKeep && namespaces == 1 {
		return r.history.takeExpired(r.Clock.NowMs(), batchSize)
	}
	keeps := map[jobKey]int{}
	return r.history.takeExpiredByJob(r.Clock.NowMs(), batchSize, func(id sheaf.RunID) (jobKey, int) {
		run := snap.Run(id)
		if run == nil {
			return jobKey{}, 0
		}
		job := jobKey{run.Job.Namespace, run.Job.Name}
		if run.Job.Trial { // it must not displace a whole result
			return job, 0
		}
		keep, ok := keeps[job]
		if !ok && anyKeep {
			keep = snap.Keep(job.namespace, job.name)
			keeps[job] = keep
		}
		return job, keep
	})
}

// surplus returns the runs beyond limit. Each is the oldest of the namespace that has the most. runs lists the indexes of each
// namespace's runs, oldest first.
func surplus(runs map[string][]int, limit int) map[int]bool {
	lists, total := slices.Collect(maps.Values(runs)), 0
	for _, list := range lists {
		total += len(list)
	}
	taken := map[int]bool{}
	for ; total > limit; total-- {
		largest := 0
		for i, list := range lists {
			if other := lists[largest]; len(list) > len(other) || len(list) == len(other) && len(list) > 0 && list[0] < other[0] {
				largest = i
			}
		}
		taken[lists[largest][0]], lists[largest] = true, lists[largest][1:]
	}
	return taken
}

// takeExpiredByJob is like takeExpired for several namespaces, or when some jobs have keep: the newest runs of such a job stay however old
// they are, and its other runs expire. They do not count towards MaxRuns. lookup returns the job of a run and its keep, or 0.
func (h *history) takeExpiredByJob(
	nowMs int64, limit int, lookup func(sheaf.RunID) (jobKey, int),
) (runs []sheaf.RunID, next time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.order = slices.DeleteFunc(h.order, h.stale)
	jobs, maxRuns, count := make([]jobKey, len(h.order)), map[jobKey]int{}, map[jobKey]int{}
	byNamespace := map[string][]int{} // the runs that count towards MaxRuns
	for i, f := range h.order {
		if job, keep := lookup(f.id); keep > 0 {
			jobs[i], maxRuns[job] = job, keep
			count[job]++
		} else if h.gap.Age(nowMs, f.endedMs) < h.MaxAge {
			byNamespace[job.namespace] = append(byNamespace[job.namespace], i)
		}
	}
	beyondMaxRuns := surplus(byNamespace, h.MaxRuns)
	for i, f := range h.order {
		job, ttl := jobs[i], h.MaxAge
		switch hasKeep := job != (jobKey{}); {
		case hasKeep && count[job] > maxRuns[job]:
			ttl = h.MinAge
		case hasKeep:
			continue
		case beyondMaxRuns[i]:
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
