package leader

import (
	"context"

	"github.com/sheaf-run/agent/server/fsm"
)

// keepLevel raises the level of the log as soon as all servers support a higher one.
func (t *Term) keepLevel(ctx context.Context) error {
	for {
		most, changed := t.Supported(ctx)
		if is := t.Store.Snapshot().Level(); most > is {
			if _, err := t.propose(ctx, &fsm.Command{Body: &fsm.Command_RaiseLevel{RaiseLevel: &fsm.RaiseLevel{Level: most}}}); err != nil {
				if ctx.Err() != nil {
					return ctx.Err()
				}
				t.Logger.Warn("cannot raise the level of the log", "level", most, "error", err)
				if !pause(ctx, retryPause) {
					return ctx.Err()
				}
				continue
			}
			t.Logger.Info("raised the level of the log: all servers support it, and older versions can no longer join", "from", is,
				"to", most)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}
