package leader

import (
	"bytes"
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// jobName identifies a job. The zero value stands for all jobs that have no keep.
type jobName struct{ namespace, name string }

// keepJSON begins the setting in the JSON form of a job. It may appear elsewhere in a job, which does no harm.
var keepJSON = []byte(`"keep":`)

// someKeep reports whether a job in the state may have keep. Without one, retention need not ask for each run.
func someKeep(snap *state.Snapshot) bool {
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

// noteKeep notices when the first job with keep is submitted.
func (t *Term) noteKeep(c *fsm.Command) {
	if bytes.Contains(c.JobJSON(), keepJSON) && !t.keeps.Swap(true) {
		poke(t.reap)
	}
}

// runsDue takes runs from history that retention deletes, like [history.due].
func (t *Term) runsDue() ([]sheaf.RunID, time.Duration) {
	if !t.keeps.Load() {
		return t.history.due(t.clock.nowMs(), t.KeepRuns, t.KeepFor, t.KeepLeast, deleteAtOnce)
	}
	snap := t.Store.Snapshot()
	keeps := map[jobName]int{}
	return t.history.dueWithin(t.clock.nowMs(), t.KeepRuns, t.KeepFor, t.KeepLeast, deleteAtOnce, func(id sheaf.RunID) (jobName, int) {
		r := snap.Run(id)
		if r == nil {
			return jobName{}, 0
		}
		job := jobName{r.Job.Namespace, r.Job.Name}
		keep, known := keeps[job]
		if !known {
			keep = snap.Keep(job.namespace, job.name)
			keeps[job] = keep
		}
		if keep == 0 {
			return jobName{}, 0
		}
		return job, keep
	})
}

// dueWithin is like due when some jobs have keep: of such a job, the newest runs stay however old they are, and the others go.
// They do not count among the runs of other jobs. of returns the job of a run, and how many of its runs stay.
func (h *history) dueWithin(nowMs int64, keep int, age, least time.Duration, most int,
	of func(sheaf.RunID) (jobName, int)) (runs []sheaf.RunID, next time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.order = slices.DeleteFunc(h.order, func(f finished) bool {
		at, ok := h.ended[f.run]
		return !ok || at != f.endedMs
	})
	jobs, limits, count := make([]jobName, len(h.order)), map[jobName]int{{}: keep}, map[jobName]int{}
	for i, f := range h.order {
		job, own := of(f.run)
		if own > 0 {
			limits[job] = own
		}
		jobs[i] = job
		count[job]++
	}
	for i, f := range h.order {
		job, limit := jobs[i], age
		if many := count[job] > limits[job]; many {
			limit = least
			if job == (jobName{}) {
				limit = min(age, least)
			}
		} else if job != (jobName{}) {
			continue
		}
		if left := limit - h.gap.age(nowMs, f.endedMs); left > 0 {
			next = scheduler.Sooner(next, left)
			continue
		}
		if len(runs) == most {
			break
		}
		count[job]--
		delete(h.ended, f.run)
		runs = append(runs, f.run)
	}
	return runs, next
}
