package worker

import (
	"context"
	"errors"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/data/stage"
)

// aheadAtOnce is the number of waiting partitions of a run whose inputs are fetched concurrently: enough to keep fast
// tasks busy when each file takes a second to come.
const aheadAtOnce = 8

// fetchAhead fetches the inputs of a waiting partition into the cache. After a failure, its staging tries again and
// reports the reason.
func (w *Worker) fetchAhead(a *execution.Ahead) {
	d := dataOf(a.Run)
	in, job := w.inputsOf(d), d.job
	ctx, cancel := context.WithCancel(w.ctx)
	a.Stop = cancel
	w.doWith(in.ahead, func() {
		defer cancel()
		if ctx.Err() != nil {
			return
		}
		list, err := in.open(job, w.cfg.Sources)
		if err == nil {
			err = stage.FetchAhead(ctx, *a.Shard, list)
		}
		if err != nil && ctx.Err() == nil {
			w.log.Debug("inputs of a waiting partition not fetched", "run", a.Run.ID, "partition", a.Shard.Index, "error", err)
		}
	})
}

// early is the staging of a waiting partition. The loop owns it.
type early struct {
	over  bool
	space *sandbox.Space // nil after a failure
	then  func()         // called when it is over
}

// after calls f when the staging is over.
func (e *early) after(f func()) {
	if e.over {
		f()
	} else {
		e.then = f
	}
}

// stageAhead makes the directories of a waiting partition. After a failure, its execution tries again and reports the
// reason.
func (w *Worker) stageAhead(a *execution.Ahead) {
	e := &early{}
	req := w.spaceRequest(a.Run, a.Partition, a.Attempt, a.Shard)
	a.Data, a.Stop = e, func() { e.after(func() { w.dropEarly(a.Run, req, e.space) }) }
	ctx := w.ctx
	w.do(func() {
		space, _ := w.cfg.Spaces.Make(ctx, req)
		w.post(func() {
			e.over, e.space = true, space
			if e.then != nil {
				e.then()
			}
		})
	})
}

// takeEarly gives x the directories that were made while it waited.
func (w *Worker) takeEarly(x *execution.Execution, e *early) {
	x.Ahead = nil
	taskOf(x).unstage = func() {} // a small local shard is soon staged
	e.after(func() {
		if e.space == nil {
			w.stage(x)
			return
		}
		taskOf(x).space = e.space
		w.core.Staged(x, w.now)
	})
}

// dropEarly removes the directories of a partition that will not begin here. space may be nil.
func (w *Worker) dropEarly(r *execution.Run, req sandbox.Request, space *sandbox.Space) {
	w.do(func() {
		err := req.Store.DeleteOutput(keyOf(req.Partition, req.Attempt))
		if space != nil {
			err = errors.Join(err, w.cfg.Spaces.Release(space, false))
		}
		if err != nil {
			w.log.Warn("directories not removed", "run", req.Run, "partition", req.Partition, "error", err)
		}
		w.post(func() {
			if w.core.Run(r.ID) == nil {
				w.forgetSpaces(req.Run)
			}
		})
	})
}
