package drivers_test

import (
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

func TestSignalExitCode(t *testing.T) {
	for _, tt := range []struct {
		exited *driverpb.Exited
		want   int32
	}{
		{&driverpb.Exited{ExitCode: 3}, 3},
		{&driverpb.Exited{ExitCode: 143, Signal: "SIGTERM"}, 143},
		{&driverpb.Exited{ExitCode: -1, Signal: "SIGSEGV"}, 139},
		{&driverpb.Exited{ExitCode: -1, Signal: drivers.SignalName(syscall.SIGKILL)}, 137},
		{&driverpb.Exited{ExitCode: -1, Signal: drivers.SignalName(35)}, 163}, // a real-time signal has no name
		{&driverpb.Exited{ExitCode: -1, Signal: "trap"}, 134},
		{&driverpb.Exited{ExitCode: -1, Signal: "no such signal"}, -1},
		{&driverpb.Exited{ExitCode: -1, Signal: "signal none"}, -1},
		{&driverpb.Exited{ExitCode: -1, NotStarted: true}, -1},
	} {
		if got := drivers.ExitCode(tt.exited); got != tt.want {
			t.Errorf("%v has exit code %d, want %d", tt.exited, got, tt.want)
		}
	}
}
