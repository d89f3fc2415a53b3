package submit

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// resubmitTimeout is how long a submission is retried after its first failure. An election takes at most 3 s.
const resubmitTimeout = 10 * time.Second

// minResubmitDelay and maxResubmitDelay bound the time between its attempts.
const minResubmitDelay, maxResubmitDelay = 500 * time.Millisecond, 2 * time.Second

// submit sends a job until an agent accepts or rejects it.
func (r *Submitter) submit(ctx context.Context, client *api.Client, job *sheaf.Job) (api.SubmitReply, error) {
	req := api.SubmitRequest{ID: r.runID(job.Name), Hold: r.Hold, Rerun: r.rerun, Job: *job}
	return r.createRun(ctx, req.ID, func() (api.SubmitReply, error) { return client.Submit(ctx, req) })
}

// Send is like submit for a request that the caller has built, and that it withdraws itself after an error.
func (r *Submitter) Send(ctx context.Context, client *api.Client, req api.SubmitRequest) (api.SubmitReply, error) {
	send := func() (api.SubmitReply, error) { return client.Submit(ctx, req) }
	return r.resubmit(ctx, send, func(err error) error { return err })
}

// runID returns the value of -id, or a new ID for a run of the job.
func (r *Submitter) runID(job string) sheaf.RunID {
	return cmp.Or(sheaf.RunID(r.id), sheaf.NewRunID(job))
}

// createRun sends a request that creates the run id, and repeats it while its outcome is unknown, for example because the
// leader was lost. The ID makes the request idempotent.
func (r *Submitter) createRun(ctx context.Context, id sheaf.RunID, send func() (api.SubmitReply, error)) (api.SubmitReply, error) {
	return r.resubmit(ctx, send, func(err error) error { return r.warnMaybeCreated(id, err) })
}

// resubmit repeats send while its outcome is unknown. If it stays unknown, the error passes through onUnknown.
func (r *Submitter) resubmit(ctx context.Context, send func() (api.SubmitReply, error),
	onUnknown func(error) error) (api.SubmitReply, error) {
	var deadline time.Time
	for retry := 0; ; retry++ {
		reply, err := send()
		apiErr, _ := errors.AsType[*sheaf.Error](err)
		transient := apiErr != nil && (apiErr.Class == sheaf.Unavailable || apiErr.Class == sheaf.TimedOut)
		isRepeat := !deadline.IsZero()
		switch {
		case err == nil:
			reply.Created = reply.Created || isRepeat // an earlier attempt may have created the run
			return reply, nil
		case ctx.Err() != nil:
			return reply, onUnknown(err)
		case !transient, apiErr.Unsent && !isRepeat:
			return reply, err
		case !isRepeat:
			deadline = time.Now().Add(resubmitTimeout)
			r.UI.Hintf("%v; submitting again", err)
		case time.Now().After(deadline):
			return reply, onUnknown(err)
		}
		if err := wait.Sleep(ctx, wait.Jitter(wait.Backoff(minResubmitDelay, maxResubmitDelay, retry))); err != nil {
			return reply, onUnknown(err)
		}
	}
}

// warnMaybeCreated warns that a failed submission may have created its run, and returns err.
func (r *Submitter) warnMaybeCreated(id sheaf.RunID, err error) error {
	if !r.Local {
		r.UI.Warnf("run %s may have been created; to submit the job again without running it twice, add -id %s", id, id)
	}
	return err
}
