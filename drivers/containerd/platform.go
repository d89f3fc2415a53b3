package containerd

import (
	"slices"

	"github.com/containerd/platforms"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/cpu"
)

// machinePlatform matches the images that this machine can run.
var machinePlatform = newPlatformMatcher(platforms.DefaultSpec(), amd64Variants())

// newPlatformMatcher adds variants of amd64 to the default of containerd, which has none. The lowest is preferred, so that all nodes run
// the same programs of an image that has several.
func newPlatformMatcher(machine v1.Platform, variants []string) platforms.MatchComparer {
	if machine.Architecture != "amd64" {
		return platforms.Only(machine)
	}
	list := []v1.Platform{machine}
	for _, variant := range variants {
		list = append(list, v1.Platform{OS: machine.OS, Architecture: "amd64", Variant: variant})
	}
	return platforms.Ordered(append(list, v1.Platform{OS: machine.OS, Architecture: "386"})...)
}

// amd64Variants returns the microarchitecture levels above the first that this CPU has.
func amd64Variants() (variants []string) {
	x := &cpu.X86
	for _, level := range []struct {
		name     string
		features []bool
	}{
		{"v2", []bool{x.HasCX16, x.HasPOPCNT, x.HasSSE3, x.HasSSSE3, x.HasSSE41, x.HasSSE42}},
		{"v3", []bool{x.HasAVX, x.HasAVX2, x.HasBMI1, x.HasBMI2, x.HasFMA, x.HasOSXSAVE}},
		{"v4", []bool{x.HasAVX512F, x.HasAVX512BW, x.HasAVX512CD, x.HasAVX512DQ, x.HasAVX512VL}},
	} {
		if slices.Contains(level.features, false) {
			break
		}
		variants = append(variants, level.name)
	}
	return variants
}
