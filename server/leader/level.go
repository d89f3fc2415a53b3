package leader

import (
	"context"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
)

// levelRaiser raises the level of the log as soon as all servers support a higher one.
type levelRaiser struct {
	control.Env
	supported func(context.Context) (uint32, <-chan struct{})
}

// Run implements component.
func (l levelRaiser) Run(ctx context.Context) error {
	for {
		supported, changed := l.supported(ctx)
		var retry time.Duration
		if supported > l.Snapshot().Level() {
			if err := raiseLevel(ctx, l.Env, supported); err != nil && ctx.Err() == nil {
				l.Logger.Warn("cannot raise the level of the log", "error", err)
				retry = control.RetryDelay
			}
		}
		if err := control.Await(ctx, retry, changed, nil); err != nil {
			return err
		}
	}
}

// raiseLevelTo raises the level if all servers support the required one, and reports whether it did. In a new cluster, the first
// submission can arrive before the levelRaiser has run.
func (t *Term) raiseLevelTo(ctx context.Context, required uint32) bool {
	supported, _ := t.config.SupportedLevel(ctx)
	return supported >= required && raiseLevel(ctx, t.Env, supported) == nil
}

func raiseLevel(ctx context.Context, env control.Env, to uint32) error {
	from := env.Snapshot().Level()
	if _, err := env.Propose(ctx, &fsm.RaiseLevel{Level: to}); err != nil {
		return fmt.Errorf("raise the log to level %d: %w", to, err)
	}
	env.Logger.Info("raised the level of the log: all servers support it, and older versions can no longer join", "from", from, "to", to)
	return nil
}
