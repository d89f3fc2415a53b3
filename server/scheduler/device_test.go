package scheduler_test

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

// TestDevicesInUse: a node whose devices are in use gets work only after those with free ones. It is still suitable, in
// contrast to a node without such devices.
func TestDevicesInUse(t *testing.T) {
	with := func(devices string, used int) func(*scheduler.Node) {
		return func(n *scheduler.Node) {
			n.Attributes = map[string]string{sheaf.DevicesAttribute: devices}
			n.DevicesInUse = map[string]int{"x/gpu": used}
		}
	}
	need := job(func(j *sheaf.Job) { j.Task.Resources.Devices = []sheaf.Device{{Name: "x/gpu", Count: 2}} })
	nodes := []scheduler.Node{node("busy", with("4 x/gpu 0B", 3)), node("free", with("4 x/gpu 0B", 2)), node("none")}
	plan := scheduler.Schedule(scheduler.Request{Job: need, Ready: upTo(1), Nodes: nodes})
	if len(plan.Placements) != 1 || plan.Placements[0].Node != "free" {
		t.Errorf("got placements %v, want one on node free", plan.Placements)
	}
	e := plan.Explanation
	if e.Feasible != 2 || len(e.Reasons) != 1 || e.Reasons[0].Code != scheduler.Devices || e.Reasons[0].Nodes[0] != "none" {
		t.Errorf("got reasons %+v, want only node none rejected, for its devices", e.Reasons)
	}
	if len(e.Preferred) != 1 || e.Preferred[0].Code != scheduler.Full ||
		!strings.Contains(e.Preferred[0].Text, "3 of its 4 x/gpu are in use") {
		t.Errorf("got preferences %+v, want one about the devices in use", e.Preferred)
	}
	plan = scheduler.Schedule(scheduler.Request{Job: need, Ready: upTo(100), Nodes: nodes[1:]})
	if got := plan.Placements[0].Partitions.Len(); got != 4 {
		t.Errorf("got %d partitions, want 4: 2 running and 2 queued", got)
	}
}
