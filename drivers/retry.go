package drivers

import (
	"errors"
	"time"
)

// RetryError is an error of Prepare that will not clear soon, such as a registry's rate limit. The run's next attempt on
// this node waits at least After.
type RetryError struct {
	Err   error
	After time.Duration
}

func (e *RetryError) Error() string { return e.Err.Error() }

func (e *RetryError) Unwrap() error { return e.Err }

// maxRetryAfter bounds the delay that a driver may request, so that a run finishes.
const maxRetryAfter = 24 * time.Hour

// RetryAfterMs returns the delay of a [RetryError] in err's chain, in milliseconds, or 0.
func RetryAfterMs(err error) uint32 {
	if retry, ok := errors.AsType[*RetryError](err); ok {
		return uint32(min(max(retry.After, 0), maxRetryAfter).Milliseconds())
	}
	return 0
}
