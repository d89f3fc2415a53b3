package target

import (
	"context"
	"errors"
	"testing"

	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/sheaf"
)

// newTemporary returns a target with a fake agent, whose nodes come from supply. agentEnded is closed when that agent has stopped.
func newTemporary(t *testing.T, supply func(ctx context.Context, ready func()) error) (target *Temporary, agentEnded <-chan struct{}) {
	t.Setenv("TMPDIR", t.TempDir())
	ended := make(chan struct{})
	withAgent := func(_ context.Context, _ *sheaf.Job, _ localagent.Options, use func(*localagent.Agent) error) error {
		defer close(ended)
		return use(new(localagent.Agent))
	}
	return &Temporary{
		Env: Env{WithAgent: withAgent},
		Supply: func(ctx context.Context, _ *localagent.Agent, _ []*sheaf.Job, ready func()) error {
			return supply(ctx, ready)
		},
	}, ended
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// TestClusterOutlivesInterrupt: after Ctrl-C the nodes stay until the command has stopped its runs. They are gone when Connect returns.
func TestClusterOutlivesInterrupt(t *testing.T) {
	var nodes context.Context
	target, agentEnded := newTemporary(t, func(ctx context.Context, ready func()) error {
		nodes = ctx
		return supplyNothing(ctx, nil, nil, ready)
	})
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	outcome := errors.New("the run was stopped")
	err := target.Connect(ctx, Work{}, func(Connection) error {
		if interrupt(); nodes.Err() != nil {
			t.Error("got no nodes after the interrupt, want them to stay")
		}
		return outcome
	})
	if !errors.Is(err, outcome) || nodes.Err() == nil || !isClosed(agentEnded) {
		t.Errorf("got %v, the nodes' end %v and the agent's end %t, want %v and both ended",
			err, nodes.Err(), isClosed(agentEnded), outcome)
	}
}

// TestNoWorkBeforeNodesAreReady: the command ends with the error of the supply, or with its interrupt.
func TestNoWorkBeforeNodesAreReady(t *testing.T) {
	use := func(Connection) error {
		t.Error("got a connection, want none")
		return nil
	}
	unreachable := errors.New("no host responds")
	failing, _ := newTemporary(t, func(context.Context, func()) error { return unreachable })
	if err := failing.Connect(t.Context(), Work{}, use); !errors.Is(err, unreachable) {
		t.Errorf("got %v, want %v", err, unreachable)
	}

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	slow, _ := newTemporary(t, func(ctx context.Context, _ func()) error {
		interrupt()
		<-ctx.Done()
		return ctx.Err()
	})
	if err := slow.Connect(ctx, Work{}, use); exit.Code(err) != exit.Interrupted {
		t.Errorf("got %v with exit code %d, want %d", err, exit.Code(err), exit.Interrupted)
	}
}

// TestLostNodesEndTheWait: While reports why the nodes are gone, and the agent stays so that finished work can be collected.
func TestLostNodesEndTheWait(t *testing.T) {
	lost, waiting := errors.New("the allocation has ended"), make(chan struct{})
	target, agentEnded := newTemporary(t, func(_ context.Context, ready func()) error {
		ready()
		<-waiting
		return lost
	})
	err := target.Connect(t.Context(), Work{}, func(c Connection) error {
		err := c.While(t.Context(), func(ctx context.Context) error {
			close(waiting)
			<-ctx.Done()
			return ctx.Err()
		})
		if isClosed(agentEnded) {
			t.Error("got an agent that has ended with its nodes, want it to stay")
		}
		return err
	})
	if !errors.Is(err, lost) {
		t.Errorf("got %v, want %v", err, lost)
	}
}
