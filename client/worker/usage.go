package worker

import (
	"context"

	"github.com/sheaf-run/agent/client/execution"
)

// Usage returns the node's capacity and the part that executions have reserved. It returns when ctx is done, however long the loop takes.
func (w *Worker) Usage(ctx context.Context) (execution.Usage, error) {
	reply := make(chan execution.Usage, 1)
	select {
	case w.inbox <- func() { reply <- w.core.Usage() }:
	case <-w.done:
		return execution.Usage{}, errShuttingDown
	case <-ctx.Done():
		return execution.Usage{}, ctx.Err()
	}
	select {
	case u := <-reply:
		return u, nil
	case <-w.done:
		return execution.Usage{}, errShuttingDown
	case <-ctx.Done():
		return execution.Usage{}, ctx.Err()
	}
}
