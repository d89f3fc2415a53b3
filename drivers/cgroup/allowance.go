package cgroup

import (
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
)

// Allowance is how much of the machine this process and its tasks may use. 0 is no limit.
type Allowance struct {
	CPUs   float64
	Memory int64 // bytes
	Pids   int64
}

// Allowed returns the least limits of this process's groups and of all groups above them that it can see: those of
// its unit and slice, or of its container and pod.
func Allowed() (Allowance, error) {
	all, err := mountedHierarchies()
	return all.allowance(), err
}

func (all hierarchies) allowance() Allowance {
	var a Allowance
	all.walkUp("memory", func(dir string) {
		for _, name := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
			lowerLimit(&a.Memory, readLimit(dir, name))
		}
	})
	all.walkUp("pids", func(dir string) { lowerLimit(&a.Pids, readLimit(dir, "pids.max")) })
	all.walkUp("cpu", func(dir string) {
		quota, period := readLimit(dir, "cpu.cfs_quota_us"), readLimit(dir, "cpu.cfs_period_us")
		if f := strings.Fields(readString(dir, "cpu.max")); len(f) == 2 {
			quota, period = parseLimit(f[0]), parseLimit(f[1])
		}
		if quota > 0 && period > 0 {
			lowerLimit(&a.CPUs, float64(quota)/float64(period))
		}
	})
	return a
}

// walkUp calls f with the directories of this process's group and of all groups above it, in the hierarchy that may
// have the controller.
func (all hierarchies) walkUp(controller string, f func(dir string)) {
	h, ok := all[controller]
	if !ok {
		if h, ok = all[unified]; !ok {
			return
		}
	}
	for group := path.Join("/", h.ownGroup); ; group = path.Dir(group) {
		f(filepath.Join(h.mount, group))
		if group == "/" {
			return
		}
	}
}

// lowerLimit replaces a limit by another one if that is lower.
func lowerLimit[T int64 | float64](limit *T, other T) {
	if other > 0 && (*limit == 0 || other < *limit) {
		*limit = other
	}
}

func readLimit(dir, name string) int64 { return parseLimit(readString(dir, name)) }

// readString reads a file of a group; "" if the group does not have it.
func readString(dir, name string) string {
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// parseLimit reads a limit; 0 if there is none. v1 writes a huge number for no limit of memory.
func parseLimit(s string) int64 {
	const unlimited = 1 << 60
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n >= unlimited {
		return 0
	}
	return max(n, 0)
}
