package worker

import (
	"context"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// keepsFailed reports whether the job wants the output of x if it has failed.
func keepsFailed(x *execution.Execution) bool {
	return runState(x.Run).job.Failure.KeepOutput && x.Stop != execution.StopKilled && x.Result.Outcome != sheaf.OutcomeLost
}

// keepFailed keeps the output of x, which has failed. It reports whether there is any.
func (w *Worker) keepFailed(ctx context.Context, x *execution.Execution, space *sandbox.Space, files []sheaf.JobFile, limit int64) bool {
	if space == nil || len(space.Outputs) == 0 {
		return false
	}
	_ = space.DropFiles(files) // any files that remain are kept too
	m, err := output.Collect(ctx, space.Outputs, output.Limits{Bytes: limit, Lenient: true})
	if err == nil && len(m.Files) > 0 {
		err = runState(x.Run).store.KeepFailed(storeKey(x.Partition, x.Attempt), m)
	}
	if err != nil && ctx.Err() == nil {
		w.log.Warn("cannot store the output of a failed attempt", "execution", x.ID, "error", err)
	}
	return err == nil && len(m.Files) > 0
}
