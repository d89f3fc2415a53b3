package leader

import (
	"context"
	"fmt"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// Consensus is the part of the log that a term uses.
type Consensus interface {
	Apply(ctx context.Context, command []byte) (reply any, index uint64, err error)
	VerifyLeader(ctx context.Context) error
	Barrier(ctx context.Context) error
}

// NowMs returns the current cluster time.
func (t *Term) NowMs() int64 { return t.clock.nowMs() }

// Apply stamps a command with cluster time, applies it, and triggers the work that follows from it. The reply says
// why a command was refused; the error is the log's. If the caller stops waiting, a command that is applied later is
// still followed up.
func (t *Term) Apply(ctx context.Context, c *fsm.Command) (fsm.Reply, error) {
	if err := t.checkLevel(c); err != nil {
		return fsm.Reply{}, err
	}
	c.TimeMs = t.clock.nowMs()
	b, err := fsm.Encode(c)
	if err != nil {
		return fsm.Reply{}, fmt.Errorf("encode a command: %w", err)
	}
	if err := ctx.Err(); err != nil {
		return fsm.Reply{}, gone(err)
	}
	if t.over.Load() { // the next term may have started, on this very server
		return fsm.Reply{}, sheaf.Unavailable.New("the leader is changing").WithHint(sheaf.HintTryAgain)
	}
	type answer struct {
		reply fsm.Reply
		err   error
	}
	answered := make(chan answer, 1)
	live := t.mayEndAny(c)
	go func() {
		reply, err := t.append(context.WithoutCancel(ctx), b)
		if err == nil {
			t.follow(c, reply, live)
		}
		answered <- answer{reply, err}
	}()
	select {
	case a := <-answered:
		return a.reply, a.err
	case <-ctx.Done():
		return fsm.Reply{}, gone(ctx.Err())
	}
}

// append writes a command to the log and returns the state machine's reply. Raft always answers, at the latest when
// this server stops leading.
func (t *Term) append(ctx context.Context, command []byte) (fsm.Reply, error) {
	got, _, err := t.Log.Apply(ctx, command)
	if err != nil {
		return fsm.Reply{}, err
	}
	reply, ok := got.(fsm.Reply)
	if !ok {
		panic(fmt.Sprintf("leader: the state machine replied with a %T", got))
	}
	return reply, nil
}

// gone is the error for a caller that stopped waiting for the answer.
func gone(cause error) error {
	return sheaf.TimedOut.New("the servers did not answer in time").WithCause(cause).WithHint("it may have been done: asking again is safe")
}

// propose is like Apply, but returns a refusal as an error too.
func (t *Term) propose(ctx context.Context, c *fsm.Command) (fsm.Reply, error) {
	reply, err := t.Apply(ctx, c)
	if err == nil && reply.Err != nil {
		err = reply.Err
	}
	return reply, err
}
