package leader

import (
	"context"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Consensus is the part of the log that a term uses.
type Consensus interface {
	Apply(ctx context.Context, command []byte) (reply any, index uint64, err error)
	VerifyLeader(ctx context.Context) error
	Barrier(ctx context.Context) error
}

// Apply stamps a command with cluster time, applies it, and triggers the work that follows from it. The reply says why a command was
// rejected; the error is the log's. If the caller stops waiting, a command that is applied later is still followed up.
func (t *Term) Apply(ctx context.Context, c *fsm.Command) (fsm.Reply, error) {
	snap := t.Snapshot()
	if err := t.RequireLevel(ctx, c); err != nil {
		return fsm.Reply{}, err
	}
	c.TimeMs = t.Clock.NowMs()
	entry, err := fsm.Encode(c)
	if err != nil {
		return fsm.Reply{}, fmt.Errorf("encode a command: %w", err)
	}
	if err := ctx.Err(); err != nil {
		return fsm.Reply{}, timeoutError(err)
	}
	if t.stopped.Load() { // the next term may have started on this very server
		return fsm.Reply{}, sheaf.Unavailable.New("the leader is changing").WithHint(sheaf.HintTryAgain)
	}
	effects := c.Effects()
	var mayEnd []*state.Run
	if effects.EndsAnyRun {
		mayEnd = slices.Collect(snap.LiveRuns())
	}
	var reply fsm.Reply
	done := make(chan error, 1)
	go func() {
		// Raft always responds, at the latest when this server stops leading.
		result, _, err := t.config.Log.Apply(context.WithoutCancel(ctx), entry)
		if err == nil {
			reply = result.(fsm.Reply)
			if reply.Err == nil {
				t.retention.JobSubmitted(c.JobJSON())
				t.followUp(&effects, &reply, snap, mayEnd)
			}
		}
		done <- err
	}()
	select {
	case err := <-done:
		return reply, err
	case <-ctx.Done():
		return fsm.Reply{}, timeoutError(ctx.Err())
	}
}

// RequireLevel returns an error if the log is below the level of a command, and cannot be raised to it.
func (t *Term) RequireLevel(ctx context.Context, c *fsm.Command) error {
	if current := t.Snapshot().Level(); current < level.Newest { // finding the required level decodes the job
		if required, feature := c.RequiredLevel(); required > current && !t.raiseLevelTo(ctx, required) {
			return t.config.LevelError(feature, required)
		}
	}
	return nil
}

// timeoutError is the error for a caller that stopped waiting for the reply.
func timeoutError(cause error) error {
	return sheaf.TimedOut.New("the servers did not answer in time").WithCause(cause).WithHint("it may have been done: asking again is safe")
}
