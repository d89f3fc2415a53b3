package driver

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/plugin"
)

// deaf is a driver that reports the end of one execution and never ends itself.
type deaf struct{ drivers.Driver }

func (deaf) Recover(context.Context, *driverpb.RecoverRequest) (*driverpb.RecoverResponse, error) {
	return &driverpb.RecoverResponse{}, nil
}

func (deaf) Execute(_ context.Context, _ <-chan *driverpb.Command, events chan<- *driverpb.Event) error {
	events <- &driverpb.Event{Body: &driverpb.Event_Exited{Exited: &driverpb.Exited{Execution: "r.0.1", ExitCode: -1, Signal: "SIGTERM"}}}
	select {}
}

// A driver in this process that hangs is given up like a process that is killed: its executions are lost, not stuck.
func TestHungDriverWithinIsGivenUp(t *testing.T) {
	events, ended := make(chan *driverpb.Event, 1), make(chan StreamEnd, 1)
	made := 0
	d := New(Config{
		Plugin: plugin.Config{Name: "deaf"}, Events: events, OnStreamEnd: func(e StreamEnd) {
			ended <- e
		}, Logger: slog.New(slog.DiscardHandler),
		InProcess: func() drivers.Driver { made++; return deaf{} },
	})
	ctx, cancel := context.WithCancel(t.Context())
	hostErr := make(chan error, 1)
	go func() { hostErr <- d.Run(ctx) }()
	if _, err := d.Recover(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	if x := (<-events).GetExited(); x.GetExitCode() != 143 {
		t.Errorf("the exit code of SIGTERM is %d, want 143 as with a plugin", x.GetExitCode())
	}
	d.Kill()
	if e := <-ended; !errors.Is(e.Err, plugin.ErrCrashed) {
		t.Errorf("it ended with %v, want %v", e.Err, plugin.ErrCrashed)
	}
	if _, err := d.Recover(t.Context(), nil); err != nil || made != 2 {
		t.Errorf("the next one: %v, %d drivers made; want 2", err, made)
	}
	d.Kill()
	<-ended
	cancel()
	if err := <-hostErr; err != nil {
		t.Error(err)
	}
}
