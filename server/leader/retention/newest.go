package retention

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// keepsAsNewest reports whether an expired run stays, because nobody may have fetched its result yet. `agent run` has written its own.
func (r *Reaper) keepsAsNewest(snap *state.Snapshot, run *state.Run) bool {
	isCommand := run.Job.Task.Workspace != nil || run.Job.Meta[localexec.CommandMeta] != ""
	isTooOld := r.history.IsAgeStated && r.timeLeft(run) <= 0
	return !isCommand && !isTooOld && snap.IsNewestResult(run) && snap.Keep(run.Job.Namespace, run.Job.Name) == 0
}

func (r *Reaper) timeLeft(run *state.Run) time.Duration {
	return r.history.MaxAge - r.history.gap.Age(r.Clock.NowMs(), run.EndedMs)
}

// takeSurplusResults takes the newest results that are too old or too many. Those that are the quickest to make again go first. next is
// the time until another one is too old, or 0.
func (r *Reaper) takeSurplusResults() (ids []sheaf.RunID, next time.Duration) {
	snap := r.Snapshot()
	maps.DeleteFunc(r.newest, func(id sheaf.RunID, old *state.Run) bool {
		run := snap.Run(id)
		return run == nil || run.EndedMs != old.EndedMs // it was retried
	})
	if len(r.newest) <= r.history.MaxRuns && !r.history.IsAgeStated {
		return nil, 0
	}
	runs := slices.SortedFunc(maps.Values(r.newest), func(a, b *state.Run) int {
		return cmp.Or(cmp.Compare(a.EndedMs-a.StartedMs, b.EndedMs-b.StartedMs), cmp.Compare(a.Created, b.Created))
	})
	byNamespace := map[string][]int{}
	for i, run := range runs {
		byNamespace[run.Job.Namespace] = append(byNamespace[run.Job.Namespace], i)
	}
	isSurplus := surplus(byNamespace, r.history.MaxRuns)
	for i, run := range runs {
		switch left := r.timeLeft(run); {
		case len(ids) == batchSize:
		case isSurplus[i] || r.history.IsAgeStated && left <= 0:
			delete(r.newest, run.ID)
			ids = append(ids, run.ID)
		case r.history.IsAgeStated:
			next = scheduler.Sooner(next, left)
		}
	}
	return ids, next
}
