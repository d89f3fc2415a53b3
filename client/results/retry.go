package results

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// unreachableTimeout is how long a read retries an unreachable node. A restart takes seconds, and must not cost the reading
	// partition an attempt.
	unreachableTimeout = 20 * time.Second
	// uploadTimeout replaces it for uploads. Once the servers have declared the node lost, `agent run` sends its packs again.
	uploadTimeout = time.Minute
	// retryDelay is the delay between two attempts.
	retryDelay = 250 * time.Millisecond
)

// unreachableError is the error of a node that does not respond.
type unreachableError struct{ error }

// Unwrap returns the cause.
func (a unreachableError) Unwrap() error { return a.error }

// nodeError wraps an error of a call to a node.
func nodeError(node sheaf.NodeID, err error) error {
	wrapped := rpcError("read from node "+string(node), err)
	if status.Code(err) == codes.Unavailable {
		return unreachableError{wrapped}
	}
	return wrapped
}

func isUnreachable(err error) bool { return errors.As(err, new(unreachableError)) }

// withRetry retries a read: immediately after the first failure, since outputs move, and then while a node is unreachable, up to
// unreachableTimeout. refresh is set if cached locations may be stale.
func withRetry[T any](ctx context.Context, read func(refresh bool) (T, error)) (T, error) {
	return retryFor(ctx, unreachableTimeout, read)
}

func retryFor[T any](ctx context.Context, timeout time.Duration, read func(refresh bool) (T, error)) (T, error) {
	got, err := read(false)
	deadline := time.Now().Add(timeout)
	for err != nil && ctx.Err() == nil {
		got, err = read(true)
		if !isUnreachable(err) || time.Now().After(deadline) {
			break
		}
		_ = wait.Sleep(ctx, retryDelay) // the loop checks ctx
	}
	return got, err
}
