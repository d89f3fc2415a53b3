package worker

import (
	"context"

	"github.com/sheaf-run/agent/client/execution"
)

// Activity returns the node's present activity.
func (w *Worker) Activity(ctx context.Context) (a execution.Activity, err error) {
	reply := make(chan execution.Activity, 1)
	if err := w.call(ctx, func() { reply <- w.core.Activity() }); err != nil {
		return a, err
	}
	return <-reply, nil
}

// Evict stops the running tasks in order, so that they continue on other nodes.
func (w *Worker) Evict() { w.post(func() { w.core.Evict(w.now) }) }
