package exec_test

import (
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// TestDevices: the variables of a program's devices replace those of its job, which could name devices of others.
func TestDevices(t *testing.T) {
	s := open(t)
	start := shell(t, "r.0.1", `echo "$CUDA_VISIBLE_DEVICES|$OTHER|$CARD"`)
	start.Env = []string{"CUDA_VISIBLE_DEVICES=0,1", "OTHER=x"}
	start.Devices = &driverpb.Devices{Env: []string{"CARD=7", "CUDA_VISIBLE_DEVICES=GPU-1"}}
	if got := string(s.Run(start).Stdout); got != "GPU-1|x|7\n" {
		t.Errorf("got %q, want the device's variables", got)
	}
	next := shell(t, "r.1.1", `echo "${CUDA_VISIBLE_DEVICES-none}"`)
	if got := string(s.Run(next).Stdout); got != "none\n" {
		t.Errorf("program without devices: got %q, want none", got)
	}
}
