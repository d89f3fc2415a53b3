package target

import (
	"context"
	"errors"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// resubmitTimeout is how long a submission is retried after its first failure. An election takes at most 3 s.
const resubmitTimeout = 10 * time.Second

// minResubmitDelay and maxResubmitDelay bound the time between its attempts.
const minResubmitDelay, maxResubmitDelay = 500 * time.Millisecond, 2 * time.Second

func submit(ctx context.Context, env Env, client *api.Client, req api.SubmitRequest) (api.SubmitReply, error) {
	reply, err := CreateRun(ctx, env.UI, func() (api.SubmitReply, error) { return client.Submit(ctx, req) })
	if err == nil && env.OnSubmit != nil {
		env.OnSubmit(client, reply.Run.ID)
	}
	return reply, err
}

// CreateRun sends a request that creates a run, and repeats it while its outcome is unknown, for example because the leader was lost.
// The run's ID must make the request idempotent. The error is Unsent only if no attempt has reached an agent.
func CreateRun(ctx context.Context, ui *output.UI, send func() (api.SubmitReply, error)) (api.SubmitReply, error) {
	var deadline time.Time
	for retry := 0; ; retry++ {
		reply, err := send()
		apiErr, _ := errors.AsType[*sheaf.Error](err)
		transient := apiErr != nil && (apiErr.Class == sheaf.Unavailable || apiErr.Class == sheaf.TimedOut)
		isRepeat := !deadline.IsZero()
		if isRepeat && apiErr != nil {
			apiErr.Unsent = false
		}
		switch {
		case err == nil:
			reply.Created = reply.Created || isRepeat // an earlier attempt may have created the run
			return reply, nil
		case ctx.Err() != nil, !transient, apiErr.Unsent:
			return reply, err
		case !isRepeat:
			deadline = time.Now().Add(resubmitTimeout)
			ui.Hintf("%v; submitting again", err)
		case time.Now().After(deadline):
			return reply, err
		}
		if err := wait.Sleep(ctx, wait.Jitter(wait.Backoff(minResubmitDelay, maxResubmitDelay, retry))); err != nil {
			return reply, err
		}
	}
}
