package collect

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/wait"
)

// CatchInterrupt makes the first Ctrl-C of a run with -done drain it, until Follow returns.
func (c *Collector) CatchInterrupt(ctx context.Context) {
	if c.in.State.Done == nil {
		return
	}
	c.restoreInterrupt = exit.DivertInterrupt(ctx, func() {
		c.wasInterrupted.Store(true)
		c.requestDrain()
		_ = wait.Sleep(c.held, time.Second) // from then on, the note is true
		time.Sleep(exit.EchoTime)
		c.ui.Notef("letting the running tasks finish; to stop them, press Ctrl-C again")
	})
}

// drain keeps a run from starting tasks, and returns when the others have ended. A task that is stopped may leave half of its effect.
func (c *Collector) drain(ctx context.Context, s execution.Submission) {
	for {
		now, _, err := s.Client.Summary(ctx, s.ID, api.Read{})
		switch {
		case err != nil: // the follower ends the command if that lasts
		case !now.Held && !now.Status.Terminal():
			_, _ = s.Client.Change(ctx, s.ID, api.ChangeRequest{Held: new(true)}) // the next round repeats it
			c.noteHeld()
		case now.Partitions.Assigned+now.Partitions.Running > 0:
		case !c.isBehind(now.Partitions), now.Unreached > 0: // the follower would wait for a lost output, which a held run does not repeat
			c.wasDrained.Store(true)
			return
		}
		if wait.Sleep(ctx, holdPoll) != nil {
			return
		}
	}
}
