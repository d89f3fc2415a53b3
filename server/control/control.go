// Package control has what the leader's control loops share: access to the state, the log and cluster time, and a loop that runs when
// it is woken and retries after errors.
package control

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// RetryDelay is how long a loop waits before it retries after an error.
	RetryDelay = time.Second
	// MaxRanges is how many ranges of partitions one command names, at three varints each.
	MaxRanges = 2048
)

// Applier appends commands to the log. The reply says why a command was rejected; the error is the log's.
type Applier interface {
	Apply(ctx context.Context, c *fsm.Command) (fsm.Reply, error)
}

// Env is a component's view of its term.
type Env struct {
	Snapshot func() *state.Snapshot
	Log      Applier
	Clock    *clock.Clock
	Logger   *slog.Logger
}

// Propose applies the command with a body, and returns a rejection as an error too.
func (e Env) Propose(ctx context.Context, body fsm.Body) (fsm.Reply, error) {
	reply, err := e.Log.Apply(ctx, fsm.NewCommand(body))
	return reply, cmp.Or(err, reply.Err)
}

// IgnoreStale returns nil if a command was rejected because its subject has changed or is gone, else err.
func IgnoreStale(err error) error {
	if class := sheaf.ClassOf(err); class == sheaf.Conflict || class == sheaf.NotFound {
		return nil
	}
	return err
}

// Loop is embedded by components that reconcile the state whenever they are woken.
type Loop struct {
	Env
	wake chan struct{}
}

// NewLoop returns a loop that is not running yet.
func NewLoop(env Env) Loop { return Loop{env, make(chan struct{}, 1)} }

// Wake requests another pass. It never blocks, and requests coalesce.
func (l *Loop) Wake() { wait.Notify(l.wake) }

// Woken returns the channel that Wake signals, for components that do not use Reconcile.
func (l *Loop) Woken() <-chan struct{} { return l.wake }

// Reconcile calls pass immediately, after each Wake, and after the delay that pass returned unless that is 0. It logs an error with
// the message failure, and retries. It returns when ctx is done.
func (l *Loop) Reconcile(ctx context.Context, failure string, pass func(context.Context) (next time.Duration, err error)) error {
	for {
		next, err := pass(ctx)
		if err != nil && ctx.Err() == nil {
			l.Logger.Warn(failure, "error", err)
			next = scheduler.Sooner(next, RetryDelay)
		}
		if err := Await(ctx, next, l.wake, nil); err != nil {
			return err
		}
	}
}

// Await blocks until a or b is ready, or until the timeout has passed if it is positive. Either channel may be nil. It returns the
// error of ctx.
func Await(ctx context.Context, timeout time.Duration, a, b <-chan struct{}) error {
	var expired <-chan time.Time
	if timeout > 0 {
		expired = time.After(timeout)
	}
	select {
	case <-ctx.Done():
	case <-expired:
	case <-a:
	case <-b:
	}
	return ctx.Err()
}
