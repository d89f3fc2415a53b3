package plugin_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/plugin"
)

// TestExecuteNeedsTheProcessThatRecovered: if a driver dies between the two calls, Execute must not go to a
// new process that does not know which executions run.
func TestExecuteNeedsTheProcessThatRecovered(t *testing.T) {
	h, _ := host(t, "mock")
	if _, err := h.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: t.TempDir()}); err != nil {
		t.Fatal(err)
	}
	first := h.Pid()
	if err := syscall.Kill(first, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	waitGone(t, first)
	commands, events := make(chan *driverpb.Command), make(chan *driverpb.Event, 1)
	close(commands)
	for { // until the host notices its end, the call goes to the dead process, which counts as a crash too
		err := h.Execute(t.Context(), commands, events)
		if !errors.Is(err, plugin.ErrCrashed) {
			t.Fatalf("Execute by a process that never recovered: %v, want ErrCrashed", err)
		}
		if h.Pid() != 0 && h.Pid() != first {
			break
		}
	}
	if _, err := h.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: t.TempDir()}); err != nil {
		t.Fatal(err)
	}
	if err := h.Execute(t.Context(), commands, events); err != nil {
		t.Errorf("Execute after it recovered: %v", err)
	}
}
