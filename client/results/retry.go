package results

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/stored"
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

// ErrUnreachable is wrapped by the errors that say nothing about a task: a server or a holder did not respond in time.
var ErrUnreachable = errors.New("it cannot be reached")

type unreachableError struct{ error }

func (a unreachableError) Unwrap() []error { return []error{a.error, ErrUnreachable} }

// Unreachable returns an error with the text of err that also wraps [ErrUnreachable].
func Unreachable(err error) error { return unreachableError{err} }

// nodeError wraps an error of a call to a node.
func nodeError(node sheaf.NodeID, err error) error {
	switch wrapped := rpcError("read from node "+string(node), err); {
	case status.Code(err) == codes.Unavailable:
		return Unreachable(wrapped)
	case stored.IsDamageStatus(err):
		return stored.Damaged(wrapped)
	default:
		return wrapped
	}
}

// leaderError wraps an error of a call to the leader. The connection to a former one is closed, which cancels its calls.
func leaderError(ctx context.Context, step string, err error) error {
	code := status.Code(err)
	if ctx.Err() == nil && (code == codes.Canceled || code == codes.FailedPrecondition || code == codes.Unavailable) {
		return Unreachable(sheaf.Unavailable.New(step + ": " + status.Convert(err).Message()))
	}
	return rpcError(step, err)
}

func isUnreachable(err error) bool { return errors.Is(err, ErrUnreachable) }

// withRetry retries a read: immediately after the first failure, since outputs move, and then up to unreachableTimeout while a node is
// unreachable, or the servers still name a damaged copy. refresh is set if cached locations may be stale.
func withRetry[T any](ctx context.Context, read func(refresh bool) (T, error)) (T, error) {
	return retryFor(ctx, unreachableTimeout, read)
}

func retryFor[T any](ctx context.Context, timeout time.Duration, read func(refresh bool) (T, error)) (T, error) {
	got, err := read(false)
	deadline := time.Now().Add(timeout)
	for err != nil && ctx.Err() == nil {
		got, err = read(true)
		isDamaged := errors.Is(err, stored.ErrDamaged)
		if isDamaged && time.Now().After(deadline) { // another try would find the same
			return got, Unreachable(sheaf.Unavailable.New(err.Error()))
		}
		if !isDamaged && !isUnreachable(err) || time.Now().After(deadline) {
			break
		}
		_ = wait.Sleep(ctx, retryDelay) // the loop checks ctx
	}
	return got, err
}
