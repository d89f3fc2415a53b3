package worker

import (
	"context"
	"errors"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/merge"
	"github.com/sheaf-run/agent/client/split"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// builtin is a running split or merge.
type builtin struct{ cancel context.CancelFunc }

// startBuiltin runs a split or merge off the loop.
func (w *Worker) startBuiltin(x *execution.Execution) {
	ctx, cancel := context.WithCancel(w.ctx)
	x.Data = &builtin{cancel: cancel}
	d := runState(x.Run)
	// A task with a setup has no image, and its environment is not needed if everything is reused.
	if x.Kind == wire.Kind_KIND_SPLIT && d.job.Reuse && d.job.Task.Setup == nil && d.spec.GetImageDigest() == "" && !w.core.Ready(x.Run) {
		d.digestWaiters = append(d.digestWaiters, func(err error) {
			if err != nil {
				cancel()
				w.core.BuiltinFailed(x, sheaf.OutcomeFailed, sheaf.FailPrepare,
					"cannot prepare it: "+execution.Clip(err.Error(), execution.MaxMessage), w.now)
				return
			}
			w.runBuiltin(ctx, cancel, x)
		})
		if w.core.MarkPreparing(x.Run) {
			w.prepare(x.Run)
		}
		return
	}
	w.runBuiltin(ctx, cancel, x)
}

// notifyDigestWaiters continues the splits that waited for the digest of their run's image or module. The digest decides
// whether the results of an earlier run can be reused.
func (w *Worker) notifyDigestWaiters(d *runData, err error) {
	waiting := d.digestWaiters
	d.digestWaiters = nil
	for _, f := range waiting {
		f(err)
	}
}

func (w *Worker) runBuiltin(ctx context.Context, cancel context.CancelFunc, x *execution.Execution) {
	d := runState(x.Run)
	var run func(context.Context) error
	switch x.Kind {
	case wire.Kind_KIND_SPLIT:
		u := &split.Upload{
			Run: x.Run.ID, Attempt: x.Attempt, Node: w.cfg.Node.NodeID, Job: d.job,
			Sources: w.cfg.Sources.For(d.job.Namespace), Dir: w.cfg.TempDir, Leader: w.session.Leader, Image: d.spec.GetImageDigest(),
			First: int(d.spec.GetFirstPartition()), Level: d.spec.GetLevel(),
		}
		if s := d.job.Split; s != nil && s.Rows != nil {
			u.Rows = split.StoredRows(x.Run.ID, s.Rows, w.session.Leader)
		}
		if u.Image == "" {
			u.Image = d.digest
		}
		run = u.Do
	case wire.Kind_KIND_MERGE:
		run = w.newMerge(x, d).Do
	default:
		run = func(context.Context) error {
			return sheaf.Unsupported.New("this client does not know executions of kind " + x.Kind.String())
		}
	}
	w.jobs.Go(func() {
		defer cancel()
		err := run(ctx)
		w.post(func() { w.builtinEnded(x, err, ctx.Err() != nil) })
	})
}

// newMerge returns the merge for x, which merges or reduces the outputs of the run d.
func (w *Worker) newMerge(x *execution.Execution, d *runData) *merge.Merge {
	return &merge.Merge{
		Run: x.Run.BaseID(), Generation: x.Generation, Attempt: x.Attempt, Reduce: x.Kind == wire.Kind_KIND_REDUCE, Node: w.cfg.Node.NodeID,
		Job: d.job, Dir: w.cfg.TempDir, Store: d.store, Leader: w.session.Leader, Peer: w.cfg.Peer,
		Destinations: w.cfg.Destinations.For(d.job.Namespace), Logger: w.log, Stores: w.cfg.Store.Run, ReportMissing: w.ReportMissing,
	}
}

func (w *Worker) builtinEnded(x *execution.Execution, err error, cancelled bool) {
	if err == nil || errors.Is(err, split.ErrSuperseded) || errors.Is(err, merge.ErrSuperseded) ||
		cancelled && errors.Is(err, context.Canceled) {
		w.core.BuiltinSealed(x)
		return
	}
	w.log.Warn("execution failed", "execution", x.ID, "error", err)
	// The kind of failure marks errors that a person must correct: the servers do not retry them.
	kind := sheaf.FailDriver
	switch class := sheaf.ClassOf(err); {
	case class == sheaf.Internal || class == sheaf.Unavailable || class == sheaf.TimedOut:
	case x.Kind == wire.Kind_KIND_MERGE:
		kind = sheaf.FailOutput
	default:
		kind = sheaf.FailStage
	}
	w.core.BuiltinFailed(x, sheaf.OutcomeFailed, kind, withHint(err), w.now)
}
