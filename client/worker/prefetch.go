package worker

import (
	"context"
	"errors"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/data/stage"
)

// maxPrefetches is the number of waiting partitions of a run whose inputs are fetched concurrently: enough to keep fast
// tasks busy when each file takes a second to come.
const maxPrefetches = 8

// prefetch fetches the inputs of a waiting partition into the cache. After a failure, its staging tries again and
// reports the reason.
func (w *Worker) prefetch(a *execution.Prefetch) {
	d := runState(a.Run)
	in, job := w.ensureInputs(d), d.job
	workspace := w.spaceRequest(a.Run, a.Partition, a.Attempt, a.Shard).Workspace
	ctx, cancel := context.WithCancel(w.ctx)
	a.Stop = cancel
	w.goLimited(in.prefetches, func() {
		defer cancel()
		if ctx.Err() != nil {
			return
		}
		list, err := in.open(job, w.cfg.Sources)
		if err == nil {
			err = errors.Join(stage.FetchAhead(ctx, *a.Shard, list), sandbox.PrefetchItems(ctx, workspace, list))
		}
		if err != nil && ctx.Err() == nil {
			w.log.Debug("cannot prefetch the inputs of a waiting partition", "run", a.Run.ID, "partition", a.Shard.Index, "error", err)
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
func (w *Worker) stageAhead(a *execution.Prefetch) {
	e := &earlyStaging{}
	req := w.spaceRequest(a.Run, a.Partition, a.Attempt, a.Shard)
	a.Data, a.Stop = e, func() { e.after(func() { w.dropEarlyStaging(a.Run, req, e.space) }) }
	ctx := w.ctx
	w.goDisk(func() {
		space, _ := w.cfg.Spaces.Create(ctx, req)
		w.post(func() {
			e.done, e.space = true, space
			if e.onDone != nil {
				e.onDone()
			}
		})
	})
}

// useEarlyStaging gives x the directories that were created while it waited.
func (w *Worker) useEarlyStaging(x *execution.Execution, e *earlyStaging) {
	x.Prefetch = nil
	ensureTask(x).unstage = func() {} // a small local shard is soon staged
	e.after(func() {
		if e.space == nil {
			w.stage(x)
			return
		}
		ensureTask(x).space = e.space
		w.core.Staged(x, w.now)
	})
}

// dropEarlyStaging removes the directories of a partition that will not begin here. space may be nil.
func (w *Worker) dropEarlyStaging(r *execution.Run, req sandbox.Request, space *sandbox.Space) {
	w.goDisk(func() {
		err := req.Store.DeleteOutput(storeKey(req.Partition, req.Attempt))
		if space != nil {
			err = errors.Join(err, w.cfg.Spaces.Release(space, false))
		}
		if err != nil {
			w.log.Warn("cannot remove directories", "run", req.Run, "partition", req.Partition, "error", err)
		}
		w.post(func() {
			if w.core.Run(r.ID) == nil {
				w.forgetSpaces(req.Run)
			}
		})
	})
}
