package standing

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/standing/chain"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// keptSlices is how many finished slices a job keeps: more than a year of days. maxKeptSlices bounds those of all jobs, at some 300 MB
	// in each server.
	keptSlices, maxKeptSlices = 400, 200_000
	// recentAge is how long an old day that was just delivered waits for the other feeds.
	recentAge     = time.Hour
	pruneInterval = 10 * time.Second
	// forgetBatch is how many keys fit into a command.
	forgetBatch = 1000
)

// Pruner forgets the oldest finished slices.
type Pruner struct {
	control.Loop
	checked uint64    // the index of the last pass
	swept   time.Time // when all jobs were last checked, and not only the changed ones
}

// Run prunes until ctx is done.
func (p *Pruner) Run(ctx context.Context) error {
	return p.Reconcile(ctx, "cannot forget the old slices of standing jobs", func(ctx context.Context) (time.Duration, error) {
		return pruneInterval, p.prune(ctx)
	})
}

func (p *Pruner) prune(ctx context.Context) error {
	snap := p.Snapshot()
	if time.Since(p.swept) > recentAge {
		p.checked, p.swept = 0, time.Now()
	}
	if p.checked == snap.Index() {
		return nil
	}
	var jobs []*state.Standing
	for x := range snap.AllStanding() {
		if len(x.Slices.All) > 1 {
			jobs = append(jobs, x)
		}
	}
	keep := fairShare(jobs)
	for _, x := range jobs {
		if len(x.Slices.All) <= keep && len(x.Slices.Names) == 1 || !p.isDue(snap, x) {
			continue
		}
		all := chain.Env{Snapshot: snap}.Forgettable(x, keep, p.Clock.NowMs()-recentAge.Milliseconds())
		for keys := range slices.Chunk(all, forgetBatch) {
			_, err := p.Propose(ctx, &fsm.ForgetSlices{Namespace: x.Namespace, Name: x.Name, Index: snap.Index(), Keys: keys})
			if control.IgnoreStale(err) != nil {
				return err
			}
		}
	}
	p.checked = snap.Index()
	return nil
}

// isDue reports whether a job or one that it follows has changed since the last pass, or it is close to its limit.
func (p *Pruner) isDue(snap *state.Snapshot, x *state.Standing) bool {
	if x.Modified > p.checked || len(x.Slices.All) > sheaf.MaxSlices/2 {
		return true
	}
	return slices.ContainsFunc(x.ResultInputs(), func(in state.ResultInput) bool {
		up := snap.Standing(x.Namespace, in.Job)
		return up != nil && up.Modified > p.checked
	})
}

// fairShare returns how many finished slices each job may keep.
func fairShare(jobs []*state.Standing) int {
	return sort.Search(keptSlices, func(keep int) bool {
		total := 0
		for _, x := range jobs {
			total += min(len(x.Slices.All), keep+1)
		}
		return total > maxKeptSlices
	})
}
