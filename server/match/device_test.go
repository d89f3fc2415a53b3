package match_test

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/sheaf"
)

func TestCheckDevices(t *testing.T) {
	n := node(func(n *sheaf.Node) {
		n.Attributes[sheaf.DevicesAttribute] = "2 nvidia.com/gpu 81559MiB NVIDIA H100; 1 nvidia.com/gpu 15GiB Tesla T4"
		n.Attributes[sheaf.UnhealthyDevicesAttribute] = "nvidia.com/gpu=3: /dev/nvidia3 does not exist"
		n.Attributes[sheaf.CoreMHzAttribute] = "1000"
	})
	for _, c := range []struct {
		name  string
		need  sheaf.Resources
		code  match.Code
		text  string
		slots int
	}{
		{"one", sheaf.Resources{Devices: []sheaf.Device{{Name: "nvidia/gpu", Count: 1}}}, "", "", 3},
		{"two of a model", sheaf.Resources{Devices: []sheaf.Device{{Name: "nvidia.com/gpu", Count: 2, Model: "h100"}}}, "", "", 1},
		{"a model that is missing", sheaf.Resources{Devices: []sheaf.Device{{Name: "nvidia.com/gpu", Count: 1, Model: "A100"}}},
			match.Devices, `needs 1 nvidia.com/gpu of model "A100", the node has 2 nvidia.com/gpu (NVIDIA H100, 79.6GiB) and 1`, 1},
		{"a broken one", sheaf.Resources{Devices: []sheaf.Device{{Name: "nvidia.com/gpu", Count: 4}}}, match.Devices,
			"/dev/nvidia3 does not exist", 1},
		{"different models", sheaf.Resources{Devices: []sheaf.Device{{Name: "nvidia.com/gpu", Count: 3}}}, match.Devices,
			"mixed = true allows them", 1},
		{"another kind", sheaf.Resources{Devices: []sheaf.Device{{Name: "amd.com/gpu", Count: 1}}}, match.Devices,
			"needs 1 amd.com/gpu, the node has none", 1},
		{"cores", sheaf.Resources{CPU: 100, Cores: 2}, "", "", 2},
		{"too many cores", sheaf.Resources{CPU: 100, Cores: 5}, match.CPU, "needs 5 cores, the node has 4", 1},
	} {
		code, reason := match.ForJob(job(func(j *sheaf.Job) { j.Task.Resources = c.need })).Check(n, level.Newest)
		if code != c.code || !strings.Contains(reason, c.text) {
			t.Errorf("%s: got %s %q, want %s %q", c.name, code, reason, c.code, c.text)
		}
		if slots, _ := match.Slots(n, c.need); slots != c.slots {
			t.Errorf("%s: got %d slots, want %d", c.name, slots, c.slots)
		}
	}
}

// TestDeviceRuleByLevel: old servers apply the same log, and old clients hand out the devices. Both know only the first rule.
func TestDeviceRuleByLevel(t *testing.T) {
	for _, c := range []struct {
		log     uint32
		client  string
		current bool
	}{{level.Starts, "3", false}, {level.Starts, "4", false}, {level.Recovery, "3", false}, {level.Recovery, "4", true}} {
		n := node(func(n *sheaf.Node) {
			n.Attributes[sheaf.DevicesAttribute], n.Attributes[level.Attribute] = "1 nvidia.com/gpu 46068MiB NVIDIA L40S", c.client
		})
		for d, want := range map[sheaf.Device]bool{
			{Name: "nvidia.com/gpu", Count: 1, Memory: "48GiB"}: c.current, {Name: "nvidia.com/gpu", Count: 1, Model: "L4"}: !c.current,
		} {
			needs := match.ForJob(job(func(j *sheaf.Job) { j.Task.Resources.Devices = []sheaf.Device{d} }))
			if got := len(needs.Feasible([]*sheaf.Node{n}, c.log)) == 1; got != want {
				t.Errorf("%s, log at level %d, client at %s: got able = %v, want %v", d, c.log, c.client, got, want)
			}
		}
	}
}
