package httpapi

import (
	"context"

	"github.com/sheaf-run/agent/sheaf"
)

// Routes that need only read-jobs or submit-jobs also carry text that tasks printed: a run's error, the examples of failure
// groups, and the ends of attempts. Callers get that text only with read-outputs.

func mayReadOutputs(ctx context.Context, namespace string) bool {
	return aclFrom(ctx).Allows(ReadOutputs, namespace)
}

// visibleError returns the error of a run as the caller may see it.
func (a *API) visibleError(ctx context.Context, namespace string, id sheaf.RunID, msg string) string {
	if msg == "" || mayReadOutputs(ctx, namespace) {
		return msg
	}
	if r := a.Server.Snapshot().Run(id); r != nil && r.Error == msg {
		return r.PlainError(r.Counts())
	}
	return "" // the run was retried or deleted since
}

// visibleRun returns a run as the caller may see it.
func (a *API) visibleRun(ctx context.Context, run sheaf.RunStub) sheaf.RunStub {
	run.Error = a.visibleError(ctx, run.Namespace, run.ID, run.Error)
	return run
}

// visibleStanding returns a standing job as the caller may see it.
func (a *API) visibleStanding(ctx context.Context, x sheaf.Standing) sheaf.Standing {
	if x.Run != nil {
		run := a.visibleRun(ctx, *x.Run)
		x.Run = &run
	}
	return x
}

// visibleEvent returns an event as the caller may see it.
func (a *API) visibleEvent(ctx context.Context, e sheaf.Event) sheaf.Event {
	if e.Type == "RunStatusChanged" || e.Type == "RunStopping" { // their reason is the run's error
		e.Reason = a.visibleError(ctx, e.Namespace, sheaf.RunID(e.Key), e.Reason)
	}
	return e
}

// mayReadResults returns an error if a job reads the outputs of other runs and the caller may not. The job must be filled in:
// a parameter can turn a source into such a reference.
func mayReadResults(ctx context.Context, job *sheaf.Job) error {
	x := accessFrom(ctx)
	for _, in := range job.Inputs {
		if _, _, reads := sheaf.CutResult(in.Source); reads && !mayReadOutputs(ctx, job.Namespace) {
			return (&caller{acl: x.acl, anonymous: x.anonymous}).missingCapabilityError(ReadOutputs, job.Namespace)
		}
	}
	return nil
}
