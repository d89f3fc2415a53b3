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

// hungDriver is a driver that reports the end of one execution and never ends itself.
type hungDriver struct{ drivers.Driver }

func (hungDriver) Recover(context.Context, *driverpb.RecoverRequest) (*driverpb.RecoverResponse, error) {
	return &driverpb.RecoverResponse{}, nil
}

func (hungDriver) Execute(_ context.Context, _ <-chan *driverpb.Command, events chan<- *driverpb.Event) error {
	events <- &driverpb.Event{Body: &driverpb.Event_Exited{Exited: &driverpb.Exited{Execution: "r.0.1", ExitCode: -1, Signal: "SIGTERM"}}}
	select {}
}

// A driver in this process that hangs is discarded like a process that is killed: its executions are lost, not stuck.
func TestHungInProcessDriverIsDiscarded(t *testing.T) {
	events, ended := make(chan *driverpb.Event, 1), make(chan StreamEnd, 1)
	created := 0
	d := New(Config{
		Plugin: plugin.Config{Name: "deaf"}, Events: events, OnStreamEnd: func(e StreamEnd) {
			ended <- e
		}, Logger: slog.New(slog.DiscardHandler),
		InProcess: func() drivers.Driver { created++; return hungDriver{} },
	})
	ctx, cancel := context.WithCancel(t.Context())
	runErr := make(chan error, 1)
	go func() { runErr <- d.Run(ctx) }()
	if _, err := d.Recover(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	if x := (<-events).GetExited(); x.GetExitCode() != 143 {
		t.Errorf("got exit code %d for SIGTERM, want 143 as with a plugin", x.GetExitCode())
	}
	d.Kill()
	if e := <-ended; !errors.Is(e.Err, plugin.ErrCrashed) {
		t.Errorf("got %v, want %v", e.Err, plugin.ErrCrashed)
	}
	if _, err := d.Recover(t.Context(), nil); err != nil || created != 2 {
		t.Errorf("second Recover: got %v with %d drivers created, want 2", err, created)
	}
	d.Kill()
	<-ended
	cancel()
	if err := <-runErr; err != nil {
		t.Error(err)
	}
}
