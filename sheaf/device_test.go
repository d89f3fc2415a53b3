package sheaf

import (
	"reflect"
	"testing"
)

func TestDeviceTimes(t *testing.T) {
	node := []NodeDevice{
		{"nvidia.com/gpu", "NVIDIA H100 80GB HBM3", 81559 << 20, 4}, {"nvidia.com/gpu", "Tesla T4", 15360 << 20, 3},
		{"nvidia.com/gpu", "Tesla T4", 15000 << 20, 1}, {"example.com/fpga", "", 0, 2},
	}
	for _, c := range []struct {
		want  Device
		times int
	}{
		{Device{Name: "nvidia.com/gpu", Count: 1}, 8},
		{Device{Name: "nvidia/gpu", Count: 1}, 8},
		{Device{Name: "nvidia.com/gpu", Count: 3}, 2},
		{Device{Name: "nvidia.com/gpu", Count: 5}, 0},
		{Device{Name: "nvidia.com/gpu", Count: 5, Mixed: true}, 1},
		{Device{Name: "nvidia.com/gpu", Count: 1, Model: "h100"}, 4},
		{Device{Name: "nvidia.com/gpu", Count: 1, Memory: ">= 80GiB"}, 4},
		{Device{Name: "nvidia.com/gpu", Count: 1, Memory: ">=80GB"}, 4},
		{Device{Name: "nvidia.com/gpu", Count: 1, Memory: "16GiB"}, 7}, // error correction takes a part
		{Device{Name: "nvidia.com/gpu", Count: 1, Memory: "90GiB"}, 0},
		{Device{Name: "nvidia.com/gpu", Count: 1, Memory: "much"}, 0},
		{Device{Name: "example.com/fpga", Count: 2}, 1},
		{Device{Name: "example.com/fpga", Count: 1, Memory: "1B"}, 0},
		{Device{Name: "example.com/other", Count: 1}, 0},
	} {
		if got := c.want.Times(node); got != c.times {
			t.Errorf("%s: got %d times, want %d", c.want, got, c.times)
		}
	}
}

// TestRealCards: with the names and MiB that nvidia-smi reports, each card is found by its nominal memory and its short
// name, and by no larger size and no other card's name.
func TestRealCards(t *testing.T) {
	cards := []struct {
		short, model string
		mib, nominal Size
	}{
		{"T4", "Tesla T4", 15360, 16}, {"T400", "NVIDIA T400 4GB", 4096, 4}, {"L4", "NVIDIA L4", 23034, 24},
		{"L40S", "NVIDIA L40S", 46068, 48}, {"L40S", "NVIDIA L40S", 45458, 48}, {"A10", "NVIDIA A10", 23028, 24},
		{"A10", "NVIDIA A10G", 22731, 24}, {"A100", "NVIDIA A100-SXM4-40GB", 40960, 40}, {"A40", "NVIDIA A40", 46068, 48},
		{"A4000", "NVIDIA RTX A4000", 16376, 16}, {"H100", "NVIDIA H100 80GB HBM3", 81559, 80}, {"H20", "NVIDIA H20", 97871, 96},
		{"H200", "NVIDIA H200", 143771, 141}, {"GH200", "NVIDIA GH200 480GB", 97871, 96},
		{"2080 ti", "NVIDIA GeForce RTX 2080 Ti", 11264, 11}, {"3060", "NVIDIA GeForce RTX 3060", 12288, 12},
		{"MI300", "AMD Instinct MI300X", 196592, 192},
	}
	for _, c := range cards {
		has := NodeDevice{Kind: "x/gpu", Model: c.model, Memory: c.mib << 20, Count: 1}
		for _, other := range cards {
			byName, bySize := Device{Name: "x/gpu", Model: other.short}, Device{Name: "x/gpu", Memory: (other.nominal << 30).String()}
			if got, want := byName.Suits(has), other.short == c.short; got != want {
				t.Errorf("model %q suits %s: got %v, want %v", other.short, has, got, want)
			}
			if got, want := bySize.Suits(has), other.nominal <= c.nominal; got != want {
				t.Errorf("memory %q suits %s: got %v, want %v", bySize.Memory, has, got, want)
			}
		}
	}
}

func TestCPUForCores(t *testing.T) {
	n := &Node{Resources: Resources{CPU: 12000}, Attributes: map[string]string{CoreMHzAttribute: "3000"}}
	if got := n.CPUFor(Resources{CPU: 100, Cores: 2}); got != 6000 {
		t.Errorf("2 cores: got %d MHz, want 6000", got)
	}
	if got := n.CPUFor(Resources{CPU: 100}); got != 100 {
		t.Errorf("100 MHz: got %d MHz, want 100", got)
	}
	n.Attributes = nil
	if got := n.CPUFor(Resources{Cores: 1}); got != 12000 {
		t.Errorf("1 core without the attribute: got %d MHz, want 12000", got)
	}
}

// FuzzDevices: a node's description comes from the network. All that can be read is written the same again.
func FuzzDevices(f *testing.F) {
	f.Add("4 nvidia.com/gpu 81559MiB NVIDIA H100 80GB HBM3; 1 example.com/fpga 0B")
	f.Add("-1 x 1EiB; 99999999999 y 1B;;0 z 0B")
	f.Fuzz(func(t *testing.T, text string) {
		n := Node{Attributes: map[string]string{DevicesAttribute: text}}
		first := n.Devices()
		n.Attributes[DevicesAttribute] = FormatDevices(first)
		second := n.Devices()
		n.Attributes[DevicesAttribute] = FormatDevices(second)
		if third := n.Devices(); len(first) != len(second) || !reflect.DeepEqual(second, third) {
			t.Errorf("%q: got %v, then %v, then %v, want a stable round trip", text, first, second, third)
		}
		Device{Name: "x", Count: 1}.Times(first)
	})
}
