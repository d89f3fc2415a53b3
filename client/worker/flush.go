package worker

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
)

// flushPoll is the interval between checks for verdicts, which usually take a few milliseconds.
const flushPoll = 2 * time.Millisecond

// Flush makes the node begin nothing more, and waits until the tasks that have exited have their verdicts, or ctx is done.
func (w *Worker) Flush(ctx context.Context) {
	for {
		pending := make(chan bool, 1)
		if w.call(ctx, func() { pending <- w.core.Flush() }) != nil || !<-pending || wait.Sleep(ctx, flushPoll) != nil {
			return
		}
	}
}
