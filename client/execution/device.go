package execution

import (
	"cmp"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Device is a device of the node that one execution at a time may use.
type Device struct {
	// Names are its qualified names, such as "nvidia.com/gpu=0". A specification may list one device under several.
	Names []string
	sheaf.NodeDevice
}

// deviceAllocator allocates the node's devices. A device is free if no execution holds one of its names. So it stays with its
// execution while its specification is gone, or lists it under another name first.
type deviceAllocator struct {
	all  []Device
	held map[string]int // by name
}

// SetDevices replaces the list of the node's devices that work. Executions keep theirs.
func (c *Core) SetDevices(list []Device) { c.devices.all = list }

func (s *deviceAllocator) free(d *Device) bool {
	return len(s.held) == 0 || !slices.ContainsFunc(d.Names, func(name string) bool { return s.held[name] > 0 })
}

// pick returns the names of the devices for one execution, or nil if there are not enough. With all it also considers
// devices in use.
func (s *deviceAllocator) pick(need []sheaf.Device, rule sheaf.DeviceRule, all bool) []string {
	var names []string
	for _, d := range need {
		var suitable []*Device
		for i := range s.all {
			x := &s.all[i]
			if rule.Suits(d, x.NodeDevice) && (all || s.free(x)) && !slices.Contains(names, x.Names[0]) {
				suitable = append(suitable, x)
			}
		}
		// Prefer the smallest: others may need the larger ones.
		slices.SortStableFunc(suitable, func(a, b *Device) int { return cmp.Compare(a.Memory, b.Memory) })
		if !d.Mixed {
			suitable = sameModel(suitable, d.Count)
		}
		if len(suitable) < d.Count {
			return nil
		}
		for _, x := range suitable[:d.Count] {
			names = append(names, x.Names...)
		}
	}
	return names
}

// sameModel returns the first devices of one model that are at least n, or nil.
func sameModel(list []*Device, n int) []*Device {
	for i, x := range list {
		if slices.ContainsFunc(list[:i], func(y *Device) bool { return y.Model == x.Model }) {
			continue
		}
		same := slices.DeleteFunc(slices.Clone(list), func(y *Device) bool { return y.Model != x.Model })
		if len(same) >= n {
			return same
		}
	}
	return nil
}

// hasFree reports whether the devices for an execution of r are free.
func (s *deviceAllocator) hasFree(r *Run) bool {
	return len(r.Limits.Devices) == 0 || s.pick(r.Limits.Devices, r.DeviceRule, false) != nil
}

func (s *deviceAllocator) reserve(names []string) {
	if s.held == nil {
		s.held = map[string]int{}
	}
	for _, name := range names {
		s.held[name]++
	}
}

func (s *deviceAllocator) release(names []string) {
	for _, name := range names {
		s.held[name]--
		if s.held[name] == 0 {
			delete(s.held, name)
		}
	}
}

// slots returns how many executions can have these devices concurrently, up to limit.
func (s *deviceAllocator) slots(need []sheaf.Device, rule sheaf.DeviceRule, limit int) int {
	if len(need) == 0 {
		return limit
	}
	groups := make([]sheaf.NodeDevice, len(s.all))
	for i, x := range s.all {
		groups[i] = x.NodeDevice
	}
	for _, d := range need {
		limit = min(limit, rule.Times(d, groups))
	}
	return limit
}

// share returns the largest fraction of the devices of one kind that these are.
func (s *deviceAllocator) share(need []sheaf.Device) float64 {
	limit := 0.0
	for _, d := range need {
		n := 0
		for _, x := range s.all {
			if x.Kind == d.Kind() {
				n++
			}
		}
		limit = max(limit, float64(d.Count)/float64(max(n, d.Count)))
	}
	return limit
}

// devicesAvailable reports whether the devices for r's next partition are free. Once a run has waited for devices for longer than
// starvationTimeout, no other run gets any of the same kind, so that small tasks never starve one that needs many.
func (c *Core) devicesAvailable(r *Run, now time.Time) bool {
	need := r.Limits.Devices
	if len(need) == 0 {
		return true
	}
	if !c.devices.hasFree(r) {
		if r.noDevicesSince.IsZero() {
			r.noDevicesSince = now
		}
		if c.devices.pick(need, r.DeviceRule, true) == nil {
			r.noDevicesSince = time.Time{} // the node has lost them, and the servers retract the work
		}
		return false
	}
	for _, other := range c.active {
		if other == r || other.gate != gateOpen || !isStarving(other.noDevicesSince, now) {
			continue
		}
		waitsLonger := r.noDevicesSince.IsZero() || other.noDevicesSince.Before(r.noDevicesSince)
		if waitsLonger && slices.ContainsFunc(need, other.needsKind) {
			return false
		}
	}
	return true
}

// isStarving reports whether a wait that began at since, which is zero if there is none, has outlasted starvationTimeout.
func isStarving(since, now time.Time) bool {
	return !since.IsZero() && now.Sub(since) > starvationTimeout
}

// needsKind reports whether the run's tasks use devices of the kind of d.
func (r *Run) needsKind(d sheaf.Device) bool {
	return slices.ContainsFunc(r.Limits.Devices, func(x sheaf.Device) bool { return x.Kind() == d.Kind() })
}
