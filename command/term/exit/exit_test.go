package exit

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

func TestExitCodes(t *testing.T) {
	for class, want := range map[sheaf.Class]int{
		sheaf.Invalid: 2, sheaf.NotFound: 2, sheaf.Conflict: 2, sheaf.Unavailable: 1, sheaf.Internal: 1, sheaf.Denied: 1,
		sheaf.TimedOut: 124, sheaf.Unsupported: 2,
	} {
		if got := Code(&sheaf.Error{Class: class}); got != want {
			t.Errorf("%s: got exit code %d, want %d", class, got, want)
		}
	}
	for status, want := range map[sheaf.RunStatus]int{sheaf.RunFailed: 3, sheaf.RunCancelled: 4} {
		if got := Code(ForRun(sheaf.RunStub{Status: status})); got != want {
			t.Errorf("%s: got exit code %d, want %d", status, got, want)
		}
	}
	if err := ForRun(sheaf.RunStub{Status: sheaf.RunSucceeded}); err != nil {
		t.Errorf("succeeded: got %v, want nil", err)
	}
}

func TestInterruptWaitsForAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		interrupt()
		want := errors.New("stopped in order")
		if got := WithGrace(ctx, time.Second, func() bool { return true }, func() error {
			<-time.After(time.Minute)
			return want
		}); !errors.Is(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
