// Package wait has the three primitives of retry and control loops: sleeping, waking up, and exponential backoff.
package wait

import (
	"context"
	"math/rand/v2"
	"time"
)

// Sleep waits for d. It returns the error of ctx if that is done first.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}

// Notify wakes up the loop that receives from ch, without blocking. With a buffer of one, notifications coalesce and
// none is lost.
func Notify(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Backoff returns the delay before a retry: base for retry 0, then twice as much each time, up to limit.
func Backoff(base, limit time.Duration, retry int) time.Duration {
	retry = max(retry, 0)
	if base > limit>>retry {
		return limit
	}
	return base << retry
}

// Jitter returns a random delay of half to one and a half times d, so that callers who have failed together do not retry together.
func Jitter(d time.Duration) time.Duration { return d/2 + rand.N(d) }
