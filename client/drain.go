package client

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/client/session"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// drainedKey is set in the state database while the node is ineligible only because it has drained itself.
	drainedKey = "drained"
	// drainPoll is the interval between requests for the progress of the drain.
	drainPoll = 200 * time.Millisecond
	// drainCallTimeout is how long a client that is stopping waits for a leader: longer than an election.
	drainCallTimeout = 15 * time.Second
	// drainStallTimeout ends a drain that makes no progress after its deadline. One batch of outputs may take that long.
	drainStallTimeout = 10 * time.Minute
)

// selfDrain drains a lasting client before it stops, and returns it to service when it starts again.
type selfDrain struct {
	*Client
	session *session.Session
}

// call sends a step to the leader, and retries until drainCallTimeout.
func (d selfDrain) call(ctx context.Context, step wire.DrainSelfRequest_Step) (*wire.DrainSelfResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, drainCallTimeout)
	defer cancel()
	req := &wire.DrainSelfRequest{Node: string(d.id), Step: step, DeadlineMs: d.cfg.DrainOnShutdown.Milliseconds()}
	for {
		leader, _, err := d.session.Leader(ctx)
		if err != nil {
			return nil, sheaf.Unavailable.New("there is no leader").WithCause(err)
		}
		resp, err := leader.DrainSelf(ctx, req)
		if err == nil || wait.Sleep(ctx, drainPoll) != nil {
			return resp, err
		}
	}
}

// resume makes the node eligible again if its last process has drained it. It returns when that is done, or ctx is.
func (d selfDrain) resume(ctx context.Context) {
	drained, err := d.state.Value(drainedKey)
	if err != nil || drained == "" {
		return
	}
	for {
		_, err := d.call(ctx, wire.DrainSelfRequest_STEP_END)
		if err == nil {
			err = d.state.SetValue(drainedKey, "")
		}
		if err == nil || ctx.Err() != nil {
			return
		}
		d.cfg.Logger.Warn("cannot end the drain of the last shutdown; retrying", "error", err)
		if wait.Sleep(ctx, drainCallTimeout) != nil {
			return
		}
	}
}

// run drains the node if it is configured to, and waits until it is empty.
func (d selfDrain) run(ctx context.Context) {
	if d.cfg.DrainOnShutdown == 0 {
		return
	}
	d.cfg.Logger.Info("draining before the shutdown", "deadline", d.cfg.DrainOnShutdown)
	if err := d.drain(ctx); err != nil {
		d.cfg.Logger.Warn("stopping without a complete drain; the remaining outputs are unavailable until the next start", "error", err)
	}
}

func (d selfDrain) drain(ctx context.Context) error {
	last, err := d.call(ctx, wire.DrainSelfRequest_STEP_POLL)
	if err == nil && last.Eligible { // otherwise an operator decides when it returns
		err = d.state.SetValue(drainedKey, "true")
	}
	if err == nil {
		_, err = d.call(ctx, wire.DrainSelfRequest_STEP_BEGIN)
	}
	if err != nil {
		return err
	}
	deadline := time.Now().Add(d.cfg.DrainOnShutdown)
	progressed := deadline
	for {
		p, err := d.call(ctx, wire.DrainSelfRequest_STEP_POLL)
		hasMoved := p.GetExecutions() != last.Executions || p.GetOutputs() != last.Outputs
		switch {
		case err != nil || !p.Draining:
			return err
		case p.Executions == 0 && p.Outputs > 0 && !p.Targets:
			return sheaf.Unavailable.Errorf("no other lasting client can take its %d outputs", p.Outputs)
		case hasMoved && time.Now().After(deadline):
			progressed = time.Now()
		case time.Since(progressed) > drainStallTimeout:
			return sheaf.TimedOut.Errorf("%d outputs have not moved for %v", p.Outputs, drainStallTimeout)
		}
		last = p
		if err := wait.Sleep(ctx, drainPoll); err != nil {
			return err
		}
	}
}
