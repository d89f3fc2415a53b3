package leader

import (
	"context"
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
		if current := l.Snapshot().Level(); supported > current {
			if _, err := l.Propose(ctx, &fsm.RaiseLevel{Level: supported}); err == nil {
				l.Logger.Info("raised the level of the log: all servers support it, and older versions can no longer join",
					"from", current, "to", supported)
			} else if ctx.Err() == nil {
				l.Logger.Warn("cannot raise the level of the log", "level", supported, "error", err)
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
	if supported < required {
		return false
	}
	_, err := t.Propose(ctx, &fsm.RaiseLevel{Level: supported})
	return err == nil
}
