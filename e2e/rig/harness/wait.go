package harness

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// Timeout bounds the wait for anything that must happen, even on an overloaded machine.
	Timeout = 3 * time.Minute
	// PollInterval is the shortest delay between two checks of a condition.
	PollInterval = 20 * time.Millisecond
	// maxPollInterval caps the backoff after a slow check.
	maxPollInterval = 2 * time.Second
)

// Poll calls check at a fixed interval until it returns true or an error, or ctx is done.
func Poll(ctx context.Context, interval time.Duration, check func() (bool, error)) error {
	for {
		if done, err := check(); done || err != nil {
			return err
		}
		if wait.Sleep(ctx, interval) != nil {
			return context.Cause(ctx)
		}
	}
}

// Eventually reports whether cond holds within the timeout. It backs off after slow checks, so that they do not load the
// cluster. To measure a duration, use Poll.
func Eventually(timeout time.Duration, cond func() bool) bool {
	for deadline := time.Now().Add(timeout); ; {
		start := time.Now()
		if cond() {
			return true
		}
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(min(max(PollInterval, 4*time.Since(start)), maxPollInterval))
	}
}

// WaitFor waits until cond holds, and fails the test after Timeout. desc completes "waiting until".
func WaitFor(t testing.TB, desc string, cond func() bool) {
	t.Helper()
	if !Eventually(Timeout, cond) {
		inconclusive.Fatalf(t, "timed out after %s waiting until %s", Timeout, desc)
	}
}

// EventuallyOrStalled is Eventually for work that takes long on a busy machine: it gives up only after the progress that
// check reports has not changed for Timeout.
func EventuallyOrStalled(check func() (progress string, done bool)) (done bool) {
	for last, changed := "", true; changed && !done; {
		changed = Eventually(Timeout, func() bool {
			previous := last
			last, done = check()
			return done || last != previous
		})
		if !done {
			time.Sleep(5 * PollInterval)
		}
	}
	return done
}

// WaitRun reads a run until cond holds. It fails the test if the run ends before that, or makes no progress for Timeout.
// Failed reads are retried.
func WaitRun(t testing.TB, desc string, read func() (sheaf.RunSummary, error), cond func(sheaf.RunSummary) bool) (last sheaf.RunSummary) {
	t.Helper()
	var lastErr error
	if !EventuallyOrStalled(func() (progress string, done bool) {
		var s sheaf.RunSummary
		if s, lastErr = read(); lastErr == nil {
			last = s
			if done = cond(s); !done && s.Status.Terminal() {
				t.Fatalf("the run ended while waiting until %s: %+v", desc, s)
			}
		}
		return fmt.Sprint(last.Status, last.Partitions.Succeeded, last.Partitions.Failed), done
	}) {
		inconclusive.Fatalf(t, "no progress for %s while waiting until %s: %+v (last error: %v)", Timeout, desc, last, lastErr)
	}
	return last
}

// Finished is the condition of WaitRun for the end of a run.
func Finished(s sheaf.RunSummary) bool { return s.Status.Terminal() }

// Probe sends a request with a short timeout, to an agent that may be down or frozen.
func Probe[T any](request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	return request(ctx)
}

// Call sends a request that must get a response, even on an overloaded machine.
func Call[T any](request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	return request(ctx)
}
