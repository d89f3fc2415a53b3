package sheaf

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Attributes of nodes.
const (
	DevicesAttribute          = "devices"           // the devices that work; see [FormatDevices]
	UnhealthyDevicesAttribute = "devices.unhealthy" // the other ones, and why they do not
	CoreMHzAttribute          = "cpu.core_mhz"      // the clock of one core
)

// NodeDevice is a number of equal devices of a node.
type NodeDevice struct {
	Kind   string // "nvidia.com/gpu"
	Model  string // "" if unknown
	Memory Size   // of each; 0 if unknown
	Count  int
}

// Kind returns the kind of the device in CDI's terms. "nvidia/gpu" is the name in Nomad's jobspecs.
func (d Device) Kind() string {
	if d.Name == "nvidia/gpu" {
		return "nvidia.com/gpu"
	}
	return d.Name
}

// LeastMemory parses the condition on the memory of each device, such as ">= 40GiB" or "40GiB"; 0 means any.
func (d Device) LeastMemory() (Size, error) {
	if d.Memory == "" {
		return 0, nil
	}
	text := strings.TrimSpace(d.Memory)
	if !strings.HasSuffix(strings.ToLower(text), "b") { // the job keeps this string, and older versions cannot read "40G"
		return 0, Invalid.Errorf("invalid size %q", d.Memory).WithHint(`write the whole unit, as in "40GiB"`)
	}
	return ParseSize(strings.TrimPrefix(text, ">="))
}

// Suits reports whether a device of the node has the kind, the model and the memory that d requests.
func (d Device) Suits(available NodeDevice) bool { return CurrentDeviceRule.Suits(d, available) }

// Times returns how many tasks can use the requested devices concurrently, if all available devices are free.
func (d Device) Times(available []NodeDevice) int { return CurrentDeviceRule.Times(d, available) }

// DeviceRule is a version of the rule that matches requests to devices. The scheduler, the state machine and the client
// must apply the same one, so a cluster keeps the first until its servers and the client support the current one.
type DeviceRule int

// The versions of the rule.
const (
	CurrentDeviceRule DeviceRule = iota
	FirstDeviceRule              // any substring names a model, and a sixteenth of the memory may be missing
)

// A device may report less than its nominal memory, by up to 1/divisor. Error correction takes a sixteenth, and the driver up to
// some hundred MiB more: a card of 24 GB reports from 22,731 MiB. A twelfth would let 11 GiB pass for 12.
const (
	memoryToleranceDivisor      = 13
	firstMemoryToleranceDivisor = 16
)

// Suits is [Device.Suits] under this rule.
func (r DeviceRule) Suits(d Device, available NodeDevice) bool {
	if available.Kind != d.Kind() {
		return false
	}
	need, err := d.LeastMemory()
	if err != nil {
		return false
	}
	model, part := strings.ToLower(available.Model), strings.ToLower(d.Model)
	if r == FirstDeviceRule {
		return strings.Contains(model, part) && available.Memory >= need-need/firstMemoryToleranceDivisor
	}
	return matchesModel(model, part) && available.Memory >= need-need/memoryToleranceDivisor
}

// matchesModel reports whether part occurs in model without starting inside a word or cutting a number: "a10" names an
// "a10g" but no "a100", and "h200" no "gh200". Both are in lower case.
func matchesModel(model, part string) bool {
	if part == "" {
		return true
	}
	digit := func(i int) bool { return i >= 0 && i < len(model) && model[i] >= '0' && model[i] <= '9' }
	letter := func(i int) bool { return i >= 0 && model[i] >= 'a' && model[i] <= 'z' }
	for start := range len(model) {
		if !strings.HasPrefix(model[start:], part) {
			continue
		}
		end := start + len(part)
		splitsWord := letter(start-1) && letter(start) || digit(start-1) && digit(start) || digit(end-1) && digit(end)
		if !splitsWord {
			return true
		}
	}
	return false
}

// Times is [Device.Times] under this rule.
func (r DeviceRule) Times(d Device, available []NodeDevice) int {
	total, mixed := 0, 0
	for i, x := range available {
		if !r.Suits(d, x) {
			continue
		}
		mixed += x.Count
		same := func(y NodeDevice) bool { return r.Suits(d, y) && y.Model == x.Model }
		if slices.ContainsFunc(available[:i], same) {
			continue // counted with the first group of this model
		}
		n := 0
		for _, y := range available[i:] {
			if same(y) {
				n += y.Count
			}
		}
		total += n / max(d.Count, 1)
	}
	if d.Mixed {
		return mixed / max(d.Count, 1)
	}
	return total
}

// String describes the request, as in `2 nvidia.com/gpu of model "H100" with 40GiB`.
func (d Device) String() string {
	s := strconv.Itoa(d.Count) + " " + d.Kind()
	if d.Model != "" {
		s += fmt.Sprintf(" of model %q", d.Model)
	}
	if minMemory, err := d.LeastMemory(); err == nil && minMemory > 0 {
		s += " with " + minMemory.Rounded()
	}
	return s
}

// String describes the devices, as in "4 nvidia.com/gpu (NVIDIA H100 80GB HBM3, 79.6GiB)".
func (d NodeDevice) String() string {
	s := strconv.Itoa(d.Count) + " " + d.Kind
	var details []string
	if d.Model != "" {
		details = append(details, d.Model)
	}
	if d.Memory > 0 {
		details = append(details, d.Memory.Rounded())
	}
	if len(details) > 0 {
		s += " (" + strings.Join(details, ", ") + ")"
	}
	return s
}

// FormatDevices writes the value of [DevicesAttribute], such as "4 nvidia.com/gpu 81559MiB NVIDIA H100 80GB HBM3; 1
// example.com/fpga 0B". Devices are an attribute, since servers of every version keep all attributes: the state of a
// cluster stays equal on its servers while they are upgraded.
func FormatDevices(list []NodeDevice) string {
	list = slices.Clone(list)
	slices.SortFunc(list, func(a, b NodeDevice) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Memory, b.Memory), cmp.Compare(a.Model, b.Model))
	})
	var entries []string
	for _, d := range list {
		model := strings.Join(strings.Fields(strings.ReplaceAll(d.Model, ";", " ")), " ")
		entries = append(entries, strings.TrimSpace(fmt.Sprintf("%d %s %s %s", d.Count, d.Kind, d.Memory, model)))
	}
	return strings.Join(entries, "; ")
}

// Devices returns the node's devices that work. It ignores entries that it cannot read: a node's description comes from
// the network.
func (n *Node) Devices() []NodeDevice {
	s := n.Attributes[DevicesAttribute]
	if s == "" {
		return nil
	}
	var list []NodeDevice
	for entry := range strings.SplitSeq(s, ";") {
		number, rest, _ := strings.Cut(strings.TrimSpace(entry), " ")
		kind, rest, _ := strings.Cut(rest, " ")
		memory, model, _ := strings.Cut(rest, " ")
		count, err := strconv.Atoi(number)
		size, sizeErr := ParseSize(memory)
		if err == nil && sizeErr == nil && count > 0 && count <= maxDevices {
			list = append(list, NodeDevice{Kind: kind, Model: model, Memory: size, Count: count})
		}
	}
	return list
}

// maxDevices is more than any machine has. It keeps sums of counts from a node's description in range.
const maxDevices = 1 << 20

// CPUFor returns the MHz that a task with these needs takes on a node. A task that requests cores takes as many of the node's
// cores, whatever their clock.
func (n *Node) CPUFor(need Resources) int {
	if need.Cores == 0 {
		return need.CPU
	}
	mhz, err := strconv.Atoi(n.Attributes[CoreMHzAttribute])
	if err != nil || mhz <= 0 {
		mhz = n.Resources.CPU // it does not report its cores, and counts as one
	}
	return need.Cores * mhz
}
