package command

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// resubmitFor is how long a submission is repeated after it first failed. An election takes at most 3 s.
const resubmitFor = 10 * time.Second

// submit sends a job until an agent accepts or rejects it.
func (e *env) submit(ctx context.Context, c *api.Client, req api.SubmitRequest) (api.SubmitReply, error) {
	return e.createRun(ctx, req.ID, func() (api.SubmitReply, error) { return c.Submit(ctx, req) })
}

// createRun sends a request that creates the run id, and repeats it while its outcome is unknown, for example because the
// leader was lost. The ID makes the request idempotent.
func (e *env) createRun(ctx context.Context, id sheaf.RunID, send func() (api.SubmitReply, error)) (api.SubmitReply, error) {
	delays := backoff.NewExponentialBackOff()
	var deadline time.Time
	for {
		got, err := send()
		var failure *sheaf.Error
		errors.As(err, &failure)
		transient := failure != nil && (failure.Class == sheaf.Unavailable || failure.Class == sheaf.TimedOut)
		switch {
		case err == nil:
			got.Created = got.Created || !deadline.IsZero() // by an earlier attempt
			return got, nil
		case ctx.Err() != nil:
			return got, e.maybeCreated(id, err)
		case !transient, failure.Unsent && deadline.IsZero():
			return got, err
		case deadline.IsZero():
			deadline = time.Now().Add(resubmitFor)
			e.hint("%v; submitting again", err)
		case time.Now().After(deadline):
			return got, e.maybeCreated(id, err)
		}
		select {
		case <-time.After(delays.NextBackOff()):
		case <-ctx.Done():
			return got, e.maybeCreated(id, ctx.Err())
		}
	}
}

// maybeCreated warns that a failed submission may have created its run, and returns err.
func (e *env) maybeCreated(id sheaf.RunID, err error) error {
	if !e.ephemeral {
		e.warn(fmt.Sprintf("run %s may have been created; to submit the job again without running it twice, add -id %s", id, id))
	}
	return err
}
