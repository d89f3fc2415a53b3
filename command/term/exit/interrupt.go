package exit

import (
	"context"
	"time"
)

// WithGrace returns the result of run. Once ctx is done, it waits only for the grace period, unless mustFinish then returns true. The
// caller must exit the process, because run may still be blocked.
func WithGrace(ctx context.Context, grace time.Duration, mustFinish func() bool, run func() error) error {
	done := make(chan error, 1)
	go func() { done <- run() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(grace):
	}
	if mustFinish != nil && mustFinish() {
		return <-done
	}
	return &Error{Code: Interrupted}
}
