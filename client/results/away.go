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
	// awayPatience is how long a read waits for a node that is away. A restart takes seconds, and must not cost the
	// reading partition an attempt.
	awayPatience = 20 * time.Second
	// awayPause is the wait between two tries.
	awayPause = 250 * time.Millisecond
)

// away is the error of a node that does not answer.
type away struct{ error }

// Unwrap returns the cause.
func (a away) Unwrap() error { return a.error }

// nodeFailed wraps an error of a call to a node.
func nodeFailed(node sheaf.NodeID, err error) error {
	said := failed("read from node "+string(node), err)
	if status.Code(err) == codes.Unavailable {
		return away{said}
	}
	return said
}

func isAway(err error) bool { return errors.As(err, new(away)) }

// patiently repeats a read: at once after the first failure, since outputs move, and then for as long as a node is
// away and patience lasts. again is set if earlier answers of the servers may be outdated.
func patiently[T any](ctx context.Context, read func(again bool) (T, error)) (T, error) {
	got, err := read(false)
	for until := time.Now().Add(awayPatience); err != nil && ctx.Err() == nil; {
		if got, err = read(true); !isAway(err) || time.Now().After(until) {
			break
		}
		_ = wait.Sleep(ctx, awayPause) // the loop checks ctx
	}
	return got, err
}
