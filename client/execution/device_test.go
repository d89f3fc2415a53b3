package execution

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

// gpus returns devices of these models, with 10 GiB for each letter of the model's name.
func gpus(models ...string) []Device {
	var list []Device
	for i, m := range models {
		list = append(list, Device{Names: []string{fmt.Sprint("x/gpu=", i), "x/gpu=GPU-" + fmt.Sprint(i)},
			NodeDevice: sheaf.NodeDevice{Kind: "x/gpu", Model: m, Memory: sheaf.Size(len(m)) * 10 << 30, Count: 1}})
	}
	return list
}

func withDevices(count int) func(*Spec) {
	return func(s *Spec) { s.Limits.Devices = []sheaf.Device{{Name: "x/gpu", Count: count}} }
}

func TestPickDevices(t *testing.T) {
	for _, c := range []struct {
		name, models, held string
		want               sheaf.Device
		picked             string
	}{
		{"the smallest that will do", "bbb a bb", "", sheaf.Device{Count: 1, Memory: "11GiB"}, "2"},
		{"of one model", "a bb a bb bb", "", sheaf.Device{Count: 3}, "1 3 4"},
		{"not of one model", "a bb a", "", sheaf.Device{Count: 3}, ""},
		{"mixed", "a bb a", "", sheaf.Device{Count: 3, Mixed: true}, "0 2 1"},
		{"by model", "a100 h100", "", sheaf.Device{Count: 1, Model: "H100"}, "1"},
		{"free ones", "a a a", "x/gpu=0", sheaf.Device{Count: 2}, "1 2"},
		{"in use under another name", "a a", "x/gpu=GPU-0", sheaf.Device{Count: 1}, "1"},
		{"too few are free", "a a", "x/gpu=0", sheaf.Device{Count: 2}, ""},
	} {
		s := deviceAllocator{all: gpus(strings.Fields(c.models)...)}
		if c.held != "" {
			s.reserve([]string{c.held})
		}
		c.want.Name = "x/gpu"
		var got []string
		for _, name := range s.pick([]sheaf.Device{c.want}, sheaf.CurrentDeviceRule, false) {
			if i, ok := strings.CutPrefix(name, "x/gpu="); ok && !strings.HasPrefix(i, "GPU-") {
				got = append(got, i)
			}
		}
		if strings.Join(got, " ") != c.picked {
			t.Errorf("%s: got %v, want %s", c.name, got, c.picked)
		}
	}
}

// TestExclusiveDevices: two executions never have the same device, however tasks end and devices vanish, return and
// change their order.
func TestExclusiveDevices(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newTestCore(100)
		all := gpus("a", "a", "b", "b", "b")
		c.SetDevices(all)
		c.Adopt(c.AddRun(spec("old", withDevices(1)), false), 7, 1, 1, t0, []byte("state"), all[1].Names)
		for i, n := range []int{1, 2, 3} {
			addPreparedRun(c, spec(fmt.Sprint("r", i), withDevices(n)), 30, t0)
		}
		now := t0
		t.Repeat(map[string]func(*rapid.T){
			"end": func(t *rapid.T) {
				for x := range c.live {
					if x.Phase == Running && rapid.Bool().Draw(t, "ends") {
						exit(c, x)
					}
				}
			},
			"stored": func(*rapid.T) {
				for x := range c.live {
					if x.Phase == Storing {
						c.Stored(x)
					}
				}
			},
			"change": func(t *rapid.T) {
				c.SetDevices(rapid.Permutation(all).Draw(t, "order")[:rapid.IntRange(0, 5).Draw(t, "left")])
			},
			"later": func(*rapid.T) { now = now.Add(starvationTimeout + 1) },
			"": func(t *rapid.T) {
				c.Lease(now.Add(time.Minute))
				effects(c, now)
				users := map[string]string{}
				for x := range c.live {
					if !x.holdsCompute {
						continue
					}
					if len(x.Devices) != 2*x.Run.Limits.Devices[0].Count {
						t.Fatalf("%s: got devices %v, want as many as it requested", x.ID, x.Devices)
					}
					for _, name := range x.Devices {
						if users[name] != "" {
							t.Fatalf("%s and %s both have %s", users[name], x.ID, name)
						}
						users[name] = x.ID
					}
				}
				if len(users) != len(c.devices.held) {
					t.Fatalf("got %d reserved names, want the %d of the executions", len(c.devices.held), len(users))
				}
			},
		})
	})
}

// TestLargeDeviceRequestIsNotStarved: a task that needs all devices gets them, although small tasks keep arriving. Tasks without
// devices do not wait for it.
func TestLargeDeviceRequestIsNotStarved(t *testing.T) {
	c := newTestCore(100)
	c.SetDevices(gpus("a", "a"))
	addPreparedRun(c, spec("small", withDevices(1)), 100, t0)
	running := slices.Clone(effects(c, t0).Start)
	if len(running) != 2 {
		t.Fatalf("got %d starts, want 2", len(running))
	}
	addPreparedRun(c, spec("large", withDevices(2)), 1, t0)
	effects(c, t0)
	now := t0.Add(starvationTimeout + 1)
	exit(c, running[0])
	running = append(running[1:], effects(c, now).Start...)
	if len(running) != 2 {
		t.Fatal("the small task that had waited longest did not begin")
	}
	exit(c, running[0])
	if fx := effects(c, now); len(fx.Start) != 0 {
		t.Fatalf("%s took a device for which another has waited", fx.Start[0].ID)
	}
	addPreparedRun(c, spec("none"), 1, now)
	if fx := effects(c, now); len(fx.Start) != 1 || fx.Start[0].Run.ID != "none" {
		t.Fatalf("got %d starts, want only the task without devices", len(fx.Start))
	}
	exit(c, running[1])
	if fx := effects(c, now); len(fx.Start) != 1 || fx.Start[0].Run.ID != "large" {
		t.Fatalf("got %d starts, want only the task that waited", len(fx.Start))
	}
}

// TestVanishedDevices: work waits for devices that have vanished, without blocking the rest, and can be retracted.
func TestVanishedDevices(t *testing.T) {
	c := newTestCore(100)
	r := addPreparedRun(c, spec("r", withDevices(1)), 3, t0)
	c.SetDevices(gpus("a"))
	if n := c.Slots(r); n != 1 {
		t.Errorf("got %d slots, want 1", n)
	}
	x := effects(c, t0).Start[0]
	c.SetDevices(nil)
	exit(c, x)
	addPreparedRun(c, spec("other", withDevices(1)), 1, t0)
	if fx := effects(c, t0.Add(time.Second)); len(fx.Start) != 0 {
		t.Fatal("a task began without its device")
	}
	if retracted := c.Retract("r", 1, 10); retracted.Count[0] != 2 {
		t.Errorf("got retracted %v, want 2 partitions", retracted)
	}
	c.SetDevices(gpus("a"))
	if fx := effects(c, t0.Add(time.Second)); len(fx.Start) != 1 || fx.Start[0].Run.ID != "other" {
		t.Errorf("got %d starts, want 1 on the device that returned", len(fx.Start))
	}
}
