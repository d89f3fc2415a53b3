package target

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// stopTimeout bounds the request that stops a run, which continues after Ctrl-C.
	stopTimeout = 10 * time.Second
	// baseEvictPoll and maxEvictPoll bound the backoff while evicted tasks exit. Each request is a log entry.
	baseEvictPoll, maxEvictPoll = 20 * time.Millisecond, 500 * time.Millisecond
	// flushTimeout bounds the wait for results before runs are stopped. Tasks that ignore SIGTERM delay Ctrl-C by that much.
	flushTimeout = 5 * time.Second
)

// Stop stops a run, unless it has ended or does not exist.
func Stop(ctx context.Context, client *api.Client, id string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	_, err := client.Stop(ctx, id)
	if class := sheaf.ClassOf(err); class == sheaf.Conflict || class == sheaf.NotFound {
		return nil
	}
	return err
}

// Evict stops the tasks of a run in order, and waits for the results of those that have exited. Stopping the run would discard them.
func Evict(ctx context.Context, client *api.Client, id string) error {
	for polls := 0; ; polls++ {
		run, err := client.Change(ctx, id, api.ChangeRequest{Held: new(true), Evict: true})
		switch {
		case sheaf.ClassOf(err) == sheaf.Conflict: // it has ended
			return nil
		case err != nil:
			return err
		case run.Partitions.Assigned+run.Partitions.Running == 0:
			return nil
		}
		if err := wait.Sleep(ctx, wait.Backoff(baseEvictPoll, maxEvictPoll, polls)); err != nil {
			return err
		}
	}
}

// evictAll is [Connection.Flush] for nodes on other machines. It evicts the last run first, which the others could otherwise start.
func evictAll(ctx context.Context, ui *output.UI, client *api.Client, runs []sheaf.RunID) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	var err error
	for _, id := range slices.Backward(runs) {
		err = errors.Join(err, Evict(ctx, client, string(id)))
	}
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) { // a follower cancels it at the end of its run
		ui.Warnf("some tasks have not reported their end: if they have just succeeded, their results are discarded")
	}
}
