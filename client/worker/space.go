package worker

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// watchEvery is how often the disk use of executions is measured.
const watchEvery = time.Second

// spaceRequest describes the directories of a partition. shard is nil without a split.
func (w *Worker) spaceRequest(r *execution.Run, partition, attempt uint32, shard *sheaf.Shard) sandbox.Request {
	d := dataOf(r)
	in := w.inputsOf(d)
	req := sandbox.Request{
		Run: r.Of(), Partition: partition, Attempt: attempt, Store: d.store,
		Outputs: d.job.Outputs, Shard: in.whole, Whole: true, Stager: in.stager, Alike: r.Kind() != wire.Kind_KIND_REDUCE,
	}
	if shard != nil && !d.readsWhole() {
		req.Shard, req.Whole = *shard, false
	}
	if len(d.job.Inputs) > 0 {
		req.Gather = w.gatherInputs(d)
	}
	return req
}

// stage makes the directories of x beside the loop.
func (w *Worker) stage(x *execution.Execution) {
	if x.Ahead != nil {
		if e, ok := x.Ahead.Data.(*early); ok {
			w.takeEarly(x, e)
			return
		}
	}
	req := w.spaceRequest(x.Run, x.Partition, x.Attempt, x.Shard)
	beside := w.do
	if x.Kind == wire.Kind_KIND_REDUCE { // takes long and waits for other nodes
		req.Gather, beside = w.gather(x), w.jobs.Go
	}
	if in := dataOf(x.Run).inputs; in.fetches != nil {
		beside = func(job func()) { w.doWith(in.fetches, job) }
	}
	ctx, cancel := context.WithCancel(w.ctx)
	taskOf(x).unstage = cancel
	if x.Ahead != nil { // the staging now waits for it, and nobody does afterwards
		context.AfterFunc(ctx, x.Ahead.Stop)
	}
	beside(func() {
		space, err := w.cfg.Spaces.Make(ctx, req)
		w.post(func() {
			cancel()
			switch {
			case err == nil:
				taskOf(x).space = space
				w.core.Staged(x, w.now)
			case noRoom(err) && ctx.Err() == nil && x.Stop != execution.StopKilled:
				w.stageLater(x, err)
			case errors.Is(err, sandbox.ErrOutputs):
				w.core.StageFailed(x, sheaf.FailOutput, withHint(err))
			default:
				w.core.StageFailed(x, sheaf.FailStage, withHint(err))
			}
		})
	})
}

// noRoom reports whether err means a full disk. This is not the task's fault, and may pass.
func noRoom(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// stageLater retries the staging after a while. Until then the node takes no more work.
func (w *Worker) stageLater(x *execution.Execution, err error) {
	w.refuse(err)
	time.AfterFunc(noRoomPause, func() {
		w.post(func() {
			w.refuse(nil)
			w.stage(x)
		})
	})
}

// harvest digests the outputs of x if they are wanted, and removes the rest.
func (w *Worker) harvest(x *execution.Execution) {
	t := taskOf(x)
	d := dataOf(x.Run)
	wanted := x.Result.Keeps() && x.Stop != execution.StopKilled
	limit, files, keeps := int64(d.job.Task.Resources.Disk), d.job.Task.Files, keepsFailed(x)
	ctx := w.ctx
	w.do(func() {
		h := harvested{}
		if t.space != nil {
			h = harvest(ctx, t.space, files, wanted, limit)
			h.left = wanted && t.space.WroteToInputs()
		}
		if (!wanted || h.err != nil) && len(d.job.Outputs) > 0 && !(keeps && w.keepFailed(ctx, x, t.space, files, limit)) {
			if err := d.store.DeleteOutput(keyOf(x.Partition, x.Attempt)); err != nil {
				w.log.Warn("output not deleted", "execution", x.ID, "error", err)
			}
		}
		if t.space != nil {
			if err := w.cfg.Spaces.Release(t.space, wanted); err != nil {
				w.log.Warn("directories not removed", "execution", x.ID, "error", err)
			}
		}
		w.post(func() {
			if ctx.Err() != nil {
				return // its state is unknown; the next process finds it without a record
			}
			if h.err != nil {
				w.core.HarvestFailed(x, h.kind, h.err.Error())
				return
			}
			t.manifest, t.left = h.manifest, t.left || h.left
			w.core.Harvested(x, h.digest)
		})
	})
}

// forgetSpaces removes the directories of a run's executions, beside the loop.
func (w *Worker) forgetSpaces(run sheaf.RunID) {
	w.do(func() {
		if err := w.cfg.Spaces.DropSpares(run); err != nil {
			w.log.Warn("directories not removed", "run", run, "error", err)
		}
		w.post(func() {
			// After a retry, executions may be making their directories there.
			if w.core.Run(run) == nil && w.core.Run(execution.RunKey(run, wire.Kind_KIND_REDUCE)) == nil {
				w.cfg.Spaces.ForgetRun(run)
			}
		})
	})
}

// harvested is the result of a harvest.
type harvested struct {
	manifest []byte
	digest   [32]byte
	left     bool // the task wrote files to its inputs, which are not kept
	kind     sheaf.FailureKind
	err      error
}

func harvest(ctx context.Context, space *sandbox.Space, files []sheaf.JobFile, wanted bool, limit int64) harvested {
	if !wanted {
		return harvested{}
	}
	if err := space.Verify(); err != nil {
		return harvested{kind: sheaf.FailStage, err: err}
	}
	if len(space.Outputs) == 0 {
		return harvested{digest: output.Digest(nil)}
	}
	if err := space.DropFiles(files); err != nil {
		return harvested{kind: sheaf.FailOutput, err: err}
	}
	m, err := output.Harvest(ctx, space.Outputs, output.Limits{Bytes: limit})
	if err != nil {
		kind := sheaf.FailOutput
		if sheaf.ClassOf(err) == sheaf.TooLarge {
			kind = sheaf.FailDisk
		}
		return harvested{kind: kind, err: err}
	}
	b := m.Encode()
	return harvested{manifest: b, digest: output.Digest(b)}
}

// watch is the state of measuring disk use; one pass runs at a time.
type watch struct {
	busy bool
	last time.Time
}

// watchDisk measures the disk use of executions past YoungAge, and stops those over their limit.
func (w *Worker) watchDisk(list []*execution.Execution) {
	if len(list) == 0 || w.watch.busy || w.now.Sub(w.watch.last) < watchEvery {
		return
	}
	type watched struct {
		id    string
		space *sandbox.Space
		most  int64
	}
	var all []watched
	for _, x := range list {
		t := taskOf(x)
		most := int64(dataOf(x.Run).job.Task.Resources.Disk)
		if t.space != nil && most > 0 {
			all = append(all, watched{x.ID, t.space, most})
		}
	}
	w.watch.busy, w.watch.last = true, w.now
	w.jobs.Go(func() {
		var over []string
		for _, a := range all {
			if a.space.Used(a.most) > a.most {
				over = append(over, a.id)
			}
		}
		w.post(func() {
			w.watch.busy = false
			for _, id := range over {
				if x := w.core.Find(id); x != nil {
					w.core.OverDisk(x, w.now)
				}
			}
		})
	})
}
