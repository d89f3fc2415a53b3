package executor

import (
	"context"
	"errors"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/stage"
)

// maxPrefetches is the number of waiting partitions of a run whose inputs are fetched concurrently: enough to keep fast
// tasks busy when each file takes a second to come.
const maxPrefetches = 8

// prefetchDiskShare is the inverse of the part of the disk's capacity that may be fetched for partitions that wait.
const prefetchDiskShare = 16

// limitPrefetches keeps the inputs of waiting partitions from taking the space that running ones need.
func (e *Executor) limitPrefetches() {
	limit := e.cfg.PrefetchBytes
	if capacity := e.cfg.Space.Capacity(); capacity > 0 { // otherwise it is not measured yet
		limit = min(limit, capacity/prefetchDiskShare)
	}
	e.loop.Core.SetPrefetchLimit(limit)
}

// prefetch fetches the inputs of a waiting partition into the cache. After a failure, its staging tries again and
// reports the reason.
func (s *stager) prefetch(p *execution.Prefetch) {
	d := runState(p.Run)
	in, job := d.ensureInputs(), d.job
	workspace := s.request(p.Run, p.Partition, p.Attempt, p.Shard).Workspace
	ctx, cancel := context.WithCancel(cache.WithProgress(s.loop.Context(), d.downloads))
	p.Stop = cancel
	s.loop.GoLimited(in.prefetches, func() {
		defer cancel()
		if ctx.Err() != nil {
			return
		}
		list, err := in.open(job, s.cfg.Sources)
		if err == nil {
			err = errors.Join(stage.FetchAhead(ctx, *p.Shard, list), sandbox.PrefetchItems(ctx, workspace, list))
		}
		if err != nil && ctx.Err() == nil {
			s.loop.Log.Debug("cannot prefetch the inputs of a waiting partition", "run", p.Run.ID, "partition", p.Shard.Index, "error", err)
		}
	})
}

// earlyStaging is the staging of a waiting partition. The loop owns it.
type earlyStaging struct {
	done   bool
	space  *sandbox.Space // nil after a failure
	onDone func()         // called when it is done
}

// after calls f when the staging is done.
func (e *earlyStaging) after(f func()) {
	if e.done {
		f()
	} else {
		e.onDone = f
	}
}

// stageAhead creates the directories of a waiting partition. After a failure, its execution tries again and reports the
// reason.
func (s *stager) stageAhead(p *execution.Prefetch) {
	e := &earlyStaging{}
	req := s.request(p.Run, p.Partition, p.Attempt, p.Shard)
	p.Data = e
	p.Stop = func() { e.after(func() { s.dropEarlyStaging(p.Run, req, e.space) }) }
	s.loop.GoDisk(func() {
		space, _ := s.cfg.Spaces.Create(s.loop.Context(), req)
		s.loop.Post(func() {
			e.done, e.space = true, space
			if e.onDone != nil {
				e.onDone()
			}
		})
	})
}

// useEarlyStaging gives x the directories that were created while it waited.
func (s *stager) useEarlyStaging(x *execution.Execution, e *earlyStaging) {
	x.Prefetch = nil
	ensureTask(x).unstage = func() {} // a small local shard is soon staged
	e.after(func() {
		if e.space == nil {
			s.stage(x)
			return
		}
		ensureTask(x).space = e.space
		s.loop.Core.Staged(x, s.loop.Now)
	})
}

// dropEarlyStaging removes the directories of a partition that will not begin here. space may be nil.
func (s *stager) dropEarlyStaging(r *execution.Run, req sandbox.Request, space *sandbox.Space) {
	s.loop.GoDisk(func() {
		err := req.Store.DeleteOutput(storeKey(req.Partition, req.Attempt))
		if space != nil {
			err = errors.Join(err, s.cfg.Spaces.Release(space, false))
		}
		if err != nil {
			s.loop.Log.Warn("cannot remove directories", "run", req.Run, "partition", req.Partition, "error", err)
		}
		s.loop.Post(func() {
			if s.loop.Core.Run(r.ID) == nil {
				s.removeSpaces(req.Run)
			}
		})
	})
}
