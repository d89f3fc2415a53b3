package leader

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/server/scheduler"
)

// retryPause is the delay before the leader retries a command of its own that failed.
const retryPause = time.Second

// again calls do at once, whenever woken fires, and after the delay that do returned; a delay of 0 means to wait for
// woken alone. It logs a failure under the name what and soon retries. It returns when ctx ends.
func (t *Term) again(ctx context.Context, what string, woken <-chan struct{},
	do func(context.Context) (next time.Duration, err error)) error {
	for {
		next, err := do(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			t.Logger.Warn(what, "error", err)
			next = scheduler.Sooner(next, retryPause)
		}
		var due <-chan time.Time
		if next > 0 {
			due = time.After(next)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-due:
		case <-woken:
		}
	}
}

// pause waits for d. It returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}
