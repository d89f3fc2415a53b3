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

// chore is a running split or merge.
type chore struct{ cancel context.CancelFunc }

// beginChore runs a split or merge beside the loop.
func (w *Worker) beginChore(x *execution.Execution) {
	ctx, cancel := context.WithCancel(w.ctx)
	x.Data = &chore{cancel: cancel}
	d := dataOf(x.Run)
	if x.Kind == wire.Kind_KIND_SPLIT && d.job.Reuse && d.spec.GetImageDigest() == "" && !w.core.Ready(x.Run) {
		d.resolving = append(d.resolving, func(err error) {
			if err != nil {
				cancel()
				w.core.ChoreFailed(x, sheaf.OutcomeFailed, sheaf.FailPrepare,
					"cannot prepare it: "+execution.Clip(err.Error(), execution.MaxMessage), w.now)
				return
			}
			w.runChore(ctx, cancel, x)
		})
		if w.core.AskPrepare(x.Run) {
			w.prepare(x.Run)
		}
		return
	}
	w.runChore(ctx, cancel, x)
}

// resolved continues the splits that waited for the digest of their run's image or module. The digest decides
// whether the results of an earlier run can be reused.
func (w *Worker) resolved(d *runData, err error) {
	waiting := d.resolving
	d.resolving = nil
	for _, f := range waiting {
		f(err)
	}
}

func (w *Worker) runChore(ctx context.Context, cancel context.CancelFunc, x *execution.Execution) {
	d := dataOf(x.Run)
	var run func(context.Context) error
	switch x.Kind {
	case wire.Kind_KIND_SPLIT:
		u := &split.Upload{
			Run: x.Run.ID, Attempt: x.Attempt, Node: w.cfg.Place.NodeID, Job: d.job,
			Sources: w.cfg.Sources, Dir: w.cfg.TempDir, Leader: w.session.Leader, Image: d.spec.GetImageDigest(),
			First: int(d.spec.GetFirstPartition()),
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
		w.post(func() { w.choreEnded(x, err, ctx.Err() != nil) })
	})
}

// newMerge returns the merge for x, which merges or reduces the outputs of the run d.
func (w *Worker) newMerge(x *execution.Execution, d *runData) *merge.Merge {
	return &merge.Merge{
		Run: x.Run.Of(), Generation: x.Generation, Attempt: x.Attempt, Reduce: x.Kind == wire.Kind_KIND_REDUCE, Node: w.cfg.Place.NodeID,
		Job: d.job, Dir: w.cfg.TempDir, Store: d.store, Leader: w.session.Leader, Peer: w.cfg.Peer, Places: w.cfg.Places,
		Logger: w.log, Stores: w.cfg.Store.Run, Lacks: w.Lacks,
	}
}

func (w *Worker) choreEnded(x *execution.Execution, err error, cancelled bool) {
	if err == nil || errors.Is(err, split.ErrSuperseded) || errors.Is(err, merge.ErrSuperseded) ||
		cancelled && errors.Is(err, context.Canceled) {
		w.core.ChoreSealed(x)
		return
	}
	w.log.Warn("execution failed", "execution", x.ID, "error", err)
	// The kind of failure marks mistakes that a person must correct: the servers do not retry them.
	kind := sheaf.FailDriver
	switch class := sheaf.ClassOf(err); {
	case class == sheaf.Internal || class == sheaf.Unavailable || class == sheaf.TimedOut:
	case x.Kind == wire.Kind_KIND_MERGE:
		kind = sheaf.FailOutput
	default:
		kind = sheaf.FailStage
	}
	w.core.ChoreFailed(x, sheaf.OutcomeFailed, kind, withHint(err), w.now)
}
