package executor

import (
	"cmp"
	"context"
	"errors"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/audit"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/merge"
	"github.com/sheaf-run/agent/client/split"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// builtins runs splits and merges, which the client carries out itself.
type builtins struct {
	cfg      *Config
	loop     *loop.Loop
	link     *uplink.Link
	preparer *preparer
	auditor  *audit.Auditor
}

// start runs a split or merge off the loop.
func (b *builtins) start(x *execution.Execution) {
	ctx, cancel := context.WithCancel(cache.WithProgress(b.loop.Context(), runState(x.Run).downloads))
	x.Data = cancel
	if !b.needsDigest(x) {
		b.run(ctx, x)
		return
	}
	b.preparer.await(x.Run, func(err error) {
		if err == nil {
			b.run(ctx, x)
			return
		}
		cancel()
		message := "cannot prepare it: " + execution.Clip(err.Error(), execution.MaxMessage)
		b.loop.Core.BuiltinFailed(x, sheaf.OutcomeFailed, sheaf.FailPrepare, message, b.loop.Now)
	})
}

func (b *builtins) cancel(x *execution.Execution) { x.Data.(context.CancelFunc)() }

// needsDigest reports whether x is a split that must wait for the digest of its run's image or module. That decides whether the results
// of an earlier run can be reused.
func (b *builtins) needsDigest(x *execution.Execution) bool {
	d := runState(x.Run)
	if x.Kind != wire.Kind_KIND_SPLIT || !d.job.Reuse {
		return false
	}
	if d.job.Task.Setup != nil { // it has no image, and its environment is not needed if everything is reused
		return false
	}
	return d.spec.GetImageDigest() == "" && !b.loop.Core.Ready(x.Run)
}

func (b *builtins) run(ctx context.Context, x *execution.Execution) {
	var do func(context.Context) error
	switch x.Kind {
	case wire.Kind_KIND_SPLIT:
		do = b.newSplit(x).Do
	case wire.Kind_KIND_MERGE:
		do = b.newMerge(x).Do
	default:
		do = func(context.Context) error {
			return sheaf.Unsupported.New("this client does not know executions of kind " + x.Kind.String())
		}
	}
	b.loop.Go(func() {
		err := do(ctx)
		cancelled := ctx.Err() != nil && errors.Is(err, context.Canceled)
		if cancelled || errors.Is(err, split.ErrSuperseded) || errors.Is(err, merge.ErrSuperseded) {
			err = nil // nobody waits for its result
		}
		b.loop.Post(func() {
			b.cancel(x)
			b.ended(x, err)
		})
	})
}

func (b *builtins) newSplit(x *execution.Execution) *split.Upload {
	d := runState(x.Run)
	u := &split.Upload{
		Run: x.Run.ID, Attempt: x.Attempt, Node: b.link.Node(), Job: d.job,
		Sources: b.cfg.Sources.For(d.job.Namespace), Dir: b.cfg.TempDir, Leader: b.link.Leader,
		Image: cmp.Or(d.spec.GetImageDigest(), d.digest), First: int(d.spec.GetFirstPartition()),
	}
	u.Sources.Stamping.NoOldStamps = d.spec.GetSparesOldStamps()
	if d.job.IsDownstream() || d.job.Split != nil && d.job.Split.Rows != nil {
		u.Rows = split.StoredRows(x.Run.ID, d.job.Split.Rows, b.link.Leader)
	}
	return u
}

// newMerge returns the merge for x, which is a merge or a reduce.
func (b *builtins) newMerge(x *execution.Execution) *merge.Merge {
	d := runState(b.loop.Core.Run(x.Run.BaseID()))
	return &merge.Merge{
		Run: x.Run.BaseID(), Generation: x.Generation, Attempt: x.Attempt, Reduce: x.Kind == wire.Kind_KIND_REDUCE,
		Node: b.link.Node(), Job: d.job, Dir: b.cfg.TempDir, Store: d.store, Stores: b.cfg.Store.Run,
		Leader: b.link.Leader, Peer: b.cfg.Peer, Destinations: b.cfg.Destinations.For(d.job.Namespace),
		Cache: b.cfg.Cache, CacheBytes: min(b.cfg.CacheBytes/2, b.cfg.Space.Capacity()/4),
		Logger: b.loop.Log, ReportMissing: b.auditor.ReportMissing, Files: b.cfg.Files,
	}
}

func (b *builtins) ended(x *execution.Execution, err error) {
	if err == nil {
		b.loop.Core.BuiltinSealed(x)
		return
	}
	b.loop.Log.Warn("execution failed", "execution", x.ID, "error", err)
	b.loop.Core.BuiltinFailed(x, outcomeOf(err), builtinFailure(x, err), withHint(err), b.loop.Now)
}

// builtinFailure returns the kind of a failure. The servers retry only FailDriver; a person must correct the others.
func builtinFailure(x *execution.Execution, err error) sheaf.FailureKind {
	switch sheaf.ClassOf(err) {
	case sheaf.Internal, sheaf.Unavailable, sheaf.TimedOut:
		return sheaf.FailDriver
	}
	if x.Kind == wire.Kind_KIND_MERGE {
		return sheaf.FailOutput
	}
	return sheaf.FailStage
}
